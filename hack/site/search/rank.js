// Ranks the contents of Zensical's search.json. Zensical's own search needs every word in one section, and has no stemming.
import MiniSearch from "./minisearch/index.js";
import { stemmer } from "./stemmer/index.js";

const MAX_PAGES = 12;
const SECTIONS_PER_PAGE = 2;
const STOP_WORDS = new Set(`a an and are as at be by can do does for from how i if in is it many me must my of on or our
  s should still t that the this to we what when where which why will with you your`.split(/\s+/));
const ENTITIES = { "&lt;": "<", "&gt;": ">", "&amp;": "&", "&quot;": '"', "&#x27;": "'", "&#39;": "'" };

export const WORD = /[\p{L}\p{N}]+(?:\.\d+)*/gu;

function weight(page) {
  if (page.startsWith("guides/")) return 1.4;
  if (/^(source\/|reference\/(api|cli|rbac)\.|architecture|decisions|proposals|releasing)/.test(page)) return 0.5;
  return 1;
}

export function toTerm(word) {
  return STOP_WORDS.has(word.toLowerCase()) ? null : stemmer(word);
}

function plainText(html) {
  return html.replace(/<\/?code>/g, "").replace(/<[^>]*>/g, " ").replace(/&#?\w+;/g, (entity) => ENTITIES[entity] ?? entity);
}

async function createIndex(documents, boost) {
  const index = new MiniSearch({
    fields: Object.keys(boost),
    tokenize: (text) => text.match(WORD) ?? [],
    processTerm: toTerm,
    searchOptions: {
      boost,
      weights: { prefix: 0.1 },
      prefix: (term, i, terms) => i === terms.length - 1,
      // Only a word that no page has is taken for a typing error.
      fuzzy: (term) => (index.search(term, { fuzzy: false, processTerm: String }).length ? false : 0.25),
    },
  });
  await index.addAllAsync(documents, { chunkSize: 20 });
  return index;
}

// Returns a function that finds the best pages for a query, each with its best sections.
export async function createSearch(items) {
  const sections = items.map((item, id) => ({
    id,
    location: item.location,
    page: item.location.split("#")[0],
    title: plainText(item.title),
    text: plainText(item.text),
  }));
  const pages = new Map();
  for (const { page, title, text } of sections) {
    if (!pages.has(page)) pages.set(page, { id: page, title, introduction: text, text: "" });
    pages.get(page).text += ` ${title} ${text}`;
  }
  const pageIndex = await createIndex([...pages.values()], { title: 2, introduction: 1, text: 2 });
  const sectionIndex = await createIndex(sections, { title: 1.5, text: 1 });

  return (query) => {
    const sectionHits = sectionIndex.search(query).map((hit) => ({ ...sections[hit.id], score: hit.score, terms: hit.terms }));
    const results = pageIndex.search(query).map(({ id, score }) => {
      const best = sectionHits.filter((hit) => hit.page === id).slice(0, SECTIONS_PER_PAGE);
      return { page: id, title: pages.get(id).title, sections: best, score: (score + best[0].score) * weight(id) };
    });
    return results.sort((a, b) => b.score - a.score).slice(0, MAX_PAGES);
  };
}
