// Runs in the theme's search worker, before the theme's own code. The theme treats each word of a query as a prefix, so
// "how do I" would match "host" and "Docker", and "snapshots" would miss "snapshot".
const QUERY = 2

function prefix(word) {
  const stem = lunr.stemmer(new lunr.Token(word)).toString().replace(/i$/, "")
  return stem.length > 3 && word.startsWith(stem) ? stem : word
}

addEventListener("message", ({ data: message }) => {
  if (message.type !== QUERY) return
  const words = message.data.toLowerCase().match(/\w+/g) ?? []
  const significant = words.filter(word => word.length > 1 && lunr.stopWordFilter(word))
  message.data = (significant.length ? significant : words).map(prefix).join(" ")
})
