// Removes the "Syncing" mark once the photo no longer comes from memory.
async function isFresh() {
  const response = await fetch(location.href, { method: 'HEAD' })
  return response.ok && !response.headers.has('Tidemark-Freshness')
}

while (!(await isFresh().catch(() => false))) await new Promise(resolve => setTimeout(resolve, 500))
document.querySelector('#syncing').remove()
