// Ranks the results of mdBook's search. By itself, it knows no phrases, misses a name that is part of a
// longer one, such as `dead_node_timeout` in `quorate.dead_node_timeout`, and prefers long lists of flags.
"use strict";

(() => {
    // These pages mention nearly every word, but explain little.
    const FLAGS = "reference/flags.html";
    const LISTS = [FLAGS, "repository/CHANGELOG.html"];
    const WEIGHTS = { phraseInTitle: 12, phraseInBody: 4, list: 0.02, internals: 0.2, flagsForFlag: 100 };
    // The score of a section in which only the literal text matches.
    const SCORE_MIN = 0.5;

    const plain = (text) => text.toLowerCase().replace(/[\s-]+/g, " ").trim();
    const search = elasticlunr.Index.prototype.search;

    elasticlunr.Index.prototype.search = function (query, options) {
        const phrase = plain(query);
        const scoresOf = (text) => new Map(search.call(this, text, options).map(({ ref, score }) => [ref, score]));
        const scores = scoresOf(query);
        const words = phrase.split(" ").map(scoresOf).filter((sections) => sections.size > 0);
        // A name with hyphens is one word to the user, but several to the index.
        const isName = /^\S*-\S*$/.test(query.trim());
        const weightOf = (page) => {
            if (page === FLAGS && query.trim().startsWith("--")) return WEIGHTS.flagsForFlag;
            if (page.startsWith("internals/")) return WEIGHTS.internals;
            return LISTS.includes(page) ? WEIGHTS.list : 1;
        };

        const results = [];
        for (const [ref, doc] of Object.entries(this.documentStore.docs)) {
            const has = (text) => phrase !== "" && plain(text).includes(phrase);
            const boost = has(doc.title) ? WEIGHTS.phraseInTitle : has(doc.body) ? WEIGHTS.phraseInBody : 1;
            if (boost === 1 && !scores.has(ref)) continue;
            const weight = weightOf(window.search.doc_urls[ref].split("#")[0]);
            const missing = boost > 1 ? 0 : Number(isName) + words.filter((sections) => !sections.has(ref)).length;
            results.push({ ref, doc, missing, score: (SCORE_MIN + (scores.get(ref) ?? 0)) * boost * weight });
        }
        return results.sort((a, b) => a.missing - b.missing || b.score - a.score);
    };
})();
