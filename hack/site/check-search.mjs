// Usage: node check-search.mjs SITE
// Fails unless the search of SITE ranks the expected page among the first three for each query.
import { readFileSync } from "node:fs";
import { pathToFileURL } from "node:url";

const EXPECTED = {
  "shifting traffic between clusters": "guides/multi-cluster.html",
  "revoke leaked credentials": "guides/join.html",
  "how do I keep the real client IP": "guides/preserve-client-addresses.html",
  "upgrading to a new version": "guides/upgrade.html",
  "peering with my router": "guides/bgp.html",
  "promethues alerts": "guides/monitoring.html", // A typing error.
  "uninst": "guides/uninstall.html", // An unfinished word.
  "drain a xylophone node": "guides/drain-a-node.html", // A word that no page has.
};

const site = process.argv[2];
const { createSearch } = await import(pathToFileURL(`${site}/assets/search/rank.js`));
const search = await createSearch(JSON.parse(readFileSync(`${site}/search.json`)).items);

for (const [query, want] of Object.entries(EXPECTED)) {
  const got = search(query).slice(0, 3).map((result) => result.page);
  if (!got.includes(want)) {
    console.error(`search for "${query}": got [${got.join(", ")}], want ${want} among them`);
    process.exitCode = 1;
  }
}
console.log(`checked ${Object.keys(EXPECTED).length} searches`);
