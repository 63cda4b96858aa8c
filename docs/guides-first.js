// Ranks the guides first in the search of the manual. mdBook has no weights for pages, and the long
// pages of the reference repeat most words more often than a guide does.
{
  const GUIDE_WEIGHT = 4;
  const search = elasticlunr.Index.prototype.search;
  const weigh = ({ ref, score }) => (window.search.doc_urls[ref].startsWith("guides/") ? GUIDE_WEIGHT * score : score);
  elasticlunr.Index.prototype.search = function (query, options) {
    return search.call(this, query, options).sort((left, right) => weigh(right) - weigh(left));
  };
}
