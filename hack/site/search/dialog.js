import { createSearch, toTerm, WORD } from "./rank.js";

const root = new URL("../../", import.meta.url);
const dialog = document.querySelector("#site-search");
const input = dialog.querySelector("input");
const status = dialog.querySelector("[role=status]");
const results = dialog.querySelector("nav");
let loading;

async function load() {
  status.textContent = "Loading…";
  const response = await fetch(new URL("search.json", root));
  return createSearch((await response.json()).items);
}

function element(tag, ...children) {
  const node = document.createElement(tag);
  node.append(...children);
  return node;
}

// Links to a section, and quotes its sentence with the most matching words.
function sectionLink({ location, title, text, terms }) {
  const matches = (sentence) => new Set(sentence.match(WORD)?.filter((word) => terms.includes(toTerm(word))));
  const sentences = text.split(/(?<=\.)\s|\n|\s{2,}/).filter(Boolean).map((quote) => ({ quote, words: matches(quote) }));
  const [best] = sentences.sort((a, b) => b.words.size - a.words.size);

  const url = new URL(location, root);
  if (best?.words.size) url.searchParams.set("h", [...best.words].join(" ")); // The theme highlights these words.
  const link = element("a", location.includes("#") ? title : "Introduction", element("small", best?.quote ?? ""));
  link.href = url;
  return link;
}

async function update() {
  const query = input.value;
  try {
    loading ??= load();
    const search = await loading;
    if (query !== input.value) return; // The reader kept typing while the index loaded.

    const hits = search(query);
    results.replaceChildren(...hits.flatMap((hit, i) => {
      const startsPage = hit.page !== hits[i - 1]?.page;
      return startsPage ? [element("h2", hit.pageTitle), sectionLink(hit)] : [sectionLink(hit)];
    }));
    results.scrollTop = 0;
    status.textContent = query && !hits.length ? "No results" : "";
  } catch (error) {
    loading = undefined;
    status.textContent = `Search failed: ${error.message}`;
  }
}

function open(event) {
  event.preventDefault();
  dialog.showModal();
  input.select();
  update();
}

for (const button of document.querySelectorAll(".md-search__button, label[for=__search]")) {
  button.addEventListener("click", open);
}
document.addEventListener("keydown", (event) => {
  if (event.key === "/" || (event.key === "k" && (event.ctrlKey || event.metaKey))) open(event);
});
input.addEventListener("input", update);
dialog.addEventListener("click", (event) => {
  if (event.target === dialog || event.target.closest("a")) dialog.close();
});
dialog.addEventListener("keydown", (event) => {
  event.stopPropagation(); // The theme turns the page on "n" and "p".
  if (event.isComposing) return;

  const stops = [input, ...results.querySelectorAll("a")];
  const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
  if (step) {
    event.preventDefault();
    stops[stops.indexOf(event.target) + step]?.focus();
  } else if (event.key === "Enter" && event.target === input) {
    event.preventDefault();
    stops[1]?.click();
  } else if (/^(\S|Backspace)$/.test(event.key)) {
    input.focus();
  }
});
