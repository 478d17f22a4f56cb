// Disables a form's button while its request is in flight, so that a double click submits the form once.
document.addEventListener('submit', event => {
  event.target.querySelector('button').disabled = true
})

// The Back button can restore a page as it was left.
addEventListener('pageshow', () => {
  for (const button of document.querySelectorAll('button')) button.disabled = false
})
