"""Usage: check.py SITE

Fails if a page in SITE has a broken link or anchor, or refers to a script, style or image on another host.
It does not follow links to other hosts.
"""

import os
import sys
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit


class Page(HTMLParser):
    def __init__(self, path):
        super().__init__()
        self.anchors = set()
        self.links = set()
        self.feed(path.read_text())

    def handle_starttag(self, tag, attributes):
        for name, value in attributes:
            if name == "id":
                self.anchors.add(value)
            elif name in ("href", "src") and value:
                self.links.add((tag, value))


def find_problem(site, pages, path, tag, link):
    url = urlsplit(link)
    if url.scheme or url.netloc:
        return None if tag == "a" else "resource on another host"

    target = Path(os.path.normpath(path.parent / unquote(url.path))) if url.path else path
    if target.is_dir():
        target /= "index.html"
    if not target.is_relative_to(site) or not target.is_file():
        return "broken link"
    if url.fragment and (target not in pages or unquote(url.fragment) not in pages[target].anchors):
        return "broken anchor"
    return None


def main(site):
    for name in ("index.html", "search.json"):
        if not (site / name).is_file():
            sys.exit(f"{site / name} was not built")

    # The theme's error page has absolute links, because it is served at any path.
    pages = {path: Page(path) for path in sorted(site.rglob("*.html")) if path != site / "404.html"}
    problems = []
    for path, page in pages.items():
        for tag, link in sorted(page.links):
            problem = find_problem(site, pages, path, tag, link)
            if problem:
                problems.append(f"{path.relative_to(site)}: {problem}: {link}")
    if problems:
        sys.exit("\n".join(problems))
    print(f"checked the links and anchors of {len(pages)} pages")


if __name__ == "__main__":
    main(Path(sys.argv[1]).resolve())
