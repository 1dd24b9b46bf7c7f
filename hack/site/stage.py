"""Usage: stage.py DIR

Writes Zensical's configuration and pages to DIR. Run it in the root of the repository.

Zensical's Markdown differs from GitHub's in lists, tables and anchors, so a CommonMark parser renders
everything but the headings here. Each linked file or folder becomes a page, so that readers need no repository.
"""

import html
import os
import re
import shutil
import sys
from collections import Counter
from pathlib import Path
from urllib.parse import unquote, urlsplit

import pygments
import yaml
from markdown_it import MarkdownIt
from pygments.formatters import HtmlFormatter
from pygments.lexers import TextLexer, get_lexer_by_name
from pygments.util import ClassNotFound

HOME = Path("README.md")
CONTENTS = Path("docs/README.md")
IMAGES = {".png", ".svg"}
LINK_ATTRIBUTES = {"link_open": "href", "image": "src"}
# Mermaid's default colors for charts are barely visible, and the theme does not replace them.
CHART_STYLE = """---
config:
  themeVariables: {xyChart: {plotColorPalette: "#3b82f6, #d97706", backgroundColor: transparent}}
  themeCSS: "text { fill: var(--md-default-fg-color) } [class*=axis] path { stroke: gray }"
---
"""


def code_block(text, language):
    if language == "mermaid":
        if text.startswith("xychart"):
            text = CHART_STYLE + text
        return f'<pre class="mermaid"><code>{html.escape(text)}</code></pre>\n'
    try:
        lexer = get_lexer_by_name(language)
    except ClassNotFound:
        lexer = TextLexer()
    return pygments.highlight(text, lexer, HtmlFormatter(wrapcode=True))


def render_fence(renderer, tokens, index, options, env):
    return code_block(tokens[index].content, tokens[index].info.strip())


MARKDOWN = MarkdownIt("commonmark").enable(["table", "strikethrough"])
MARKDOWN.add_render_rule("fence", render_fence)


def plain_text(tokens):
    return "".join(t.content for t in tokens if t.type in ("text", "code_inline"))


def github_anchor(title, used):
    anchor = re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-")
    earlier = used[anchor]
    used[anchor] += 1
    return f"{anchor}-{earlier}" if earlier else anchor


def resolve(source, link):
    """Returns the file or folder that a relative link in source refers to."""
    target = Path(os.path.normpath(source.parent / unquote(link)))
    if target.is_absolute() or ".." in target.parts or not target.exists():
        sys.exit(f"{source}: broken link: {link}")
    readme = target / "README.md"
    return readme if readme.exists() else target


def file_path(source):
    """Returns the place of a repository's file in the site. Web hosts often omit names that start with a dot."""
    if source.is_relative_to("docs"):
        return source.relative_to("docs")
    return Path("source", *(part.lstrip(".") for part in source.parts))


def page_path(source):
    """Returns the staged page that shows a file or folder."""
    if source == HOME:
        return Path("index.md")
    if source == CONTENTS:
        return Path("contents.md")
    path = file_path(source)
    if source.is_dir():
        return path / "index.md"
    if source.name == "README.md":
        return path.with_name("index.md")
    return path if source.suffix == ".md" else path.with_name(path.name + ".md")


def relative_url(source, path):
    return os.path.relpath(path, page_path(source).parent)


def read_navigation():
    """Returns the navigation and its files. Headings in CONTENTS are sections, and links that start list items are pages."""
    navigation = [{"Home": [{"Fairlead": str(page_path(HOME))}, {"All pages": str(page_path(CONTENTS))}]}]
    listed = {HOME, CONTENTS}
    sections = [navigation]
    for line in CONTENTS.read_text().splitlines():
        heading = re.match(r"#(#+) (.+)", line)
        item = re.match(r"- \[(.+?)\]\((.+?)\)", line)
        if heading:
            del sections[len(heading[1]):]
            entries = []
            sections[-1].append({heading[2]: entries})
            sections.append(entries)
        elif item:
            source = resolve(CONTENTS, item[2])
            if source in listed:
                sys.exit(f"{CONTENTS}: {source} is listed twice")
            listed.add(source)
            sections[-1].append({item[1].replace("`", ""): str(page_path(source))})
    return navigation, listed


class Site:
    def __init__(self, directory, listed):
        self.directory = directory
        self.listed = listed
        self.pending = set(listed)

    def write(self):
        """Writes the listed pages, and all that they link to."""
        written = set()
        while self.pending:
            source = self.pending.pop()
            self.output(page_path(source)).write_text(self.page(source))
            written.add(source)
            self.pending -= written

    def output(self, path):
        (self.directory / path).parent.mkdir(parents=True, exist_ok=True)
        return self.directory / path

    def copy(self, source, target):
        """Adds target to the site unchanged, and returns its URL on the page of source."""
        shutil.copyfile(target, self.output(file_path(target)))
        return relative_url(source, file_path(target))

    def link(self, source, target):
        """Adds a page for target, and returns its URL on the page of source."""
        if target.suffix in IMAGES:
            return self.copy(source, target)
        self.pending.add(target)
        return relative_url(source, page_path(target).with_suffix(".html"))

    def page(self, source):
        metadata = {"search": {"exclude": source not in self.listed or source == CONTENTS}}
        if source not in self.listed:
            metadata["hide"] = ["navigation"]

        if source.is_dir():
            body = self.folder_page(source)
        elif source.suffix == ".md":
            body = self.markdown_page(source)
        else:
            body = self.file_page(source)
        return f"---\n{yaml.safe_dump(metadata)}---\n{body}"

    def folder_page(self, source):
        files = sorted(f for f in source.rglob("*") if f.is_file())
        items = "".join(f'<li><a href="{self.link(source, f)}">{f.relative_to(source)}</a></li>' for f in files)
        return f"# {source}\n\n<ul>{items}</ul>\n"

    def file_page(self, source):
        download = ""
        if source.suffix != ".go":  # "go test ./..." would compile a copy under bin.
            download = f'<p><a href="{self.copy(source, source)}" download>Download this file</a></p>'
        return f"# {source}\n\n{download}\n\n{code_block(source.read_text(), source.suffix[1:])}"

    def markdown_page(self, source):
        tokens = MARKDOWN.parse(source.read_text())
        for token in tokens:
            for child in token.children or []:
                self.rewrite_link(source, child)

        # Headings stay Markdown, because Zensical builds the table of contents from them.
        parts, start, anchors = [], 0, Counter()
        for i, token in enumerate(tokens):
            if token.type != "heading_open" or token.level > 0:
                continue
            title = tokens[i + 1]
            anchor = github_anchor(plain_text(title.children), anchors)
            parts.append(MARKDOWN.renderer.render(tokens[start:i], MARKDOWN.options, {}))
            parts.append(f"{'#' * int(token.tag[1])} {title.content} {{#{anchor}}}")
            start = i + 3
        parts.append(MARKDOWN.renderer.render(tokens[start:], MARKDOWN.options, {}))

        if any(token.info == "mermaid" for token in tokens):
            parts.append(f'<script src="{relative_url(source, "assets/mermaid/mermaid.min.js")}"></script>')
        return "\n\n".join(parts)

    def rewrite_link(self, source, token):
        attribute = LINK_ATTRIBUTES.get(token.type)
        if not attribute:
            return
        url = urlsplit(token.attrs[attribute])
        if url.path and not url.scheme:
            path = self.link(source, resolve(source, url.path))
            token.attrs[attribute] = url._replace(path=path).geturl()


def main(directory):
    navigation, listed = read_navigation()
    missing = sorted(set(Path("docs").rglob("*.md")) - listed)
    if missing:
        sys.exit("\n".join(f"{page}: missing from the navigation; add a list item to {CONTENTS}" for page in missing))

    Site(directory / "pages", listed).write()
    config = yaml.safe_load(Path(__file__).with_name("zensical.yaml").read_text())
    (directory / "mkdocs.yml").write_text(yaml.safe_dump(config | {"nav": navigation}))


if __name__ == "__main__":
    main(Path(sys.argv[1]))
