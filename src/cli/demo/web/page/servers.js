// The buttons that pause, kill and promote replicas.
import { find, setText } from './shared.js'

const promote = find('#promote')
const replicas = document.querySelectorAll('[data-replica]')

promote.addEventListener('click', () => fetch('/promote', { method: 'POST' }).catch(() => {}))

for (const replica of replicas) {
  for (const button of replica.querySelectorAll('button')) {
    button.addEventListener('click', () => {
      const body = new URLSearchParams({ node: replica.dataset.replica, action: button.value })
      fetch('/replica', { method: 'POST', body }).catch(() => {})
    })
  }
}

export function showServers({ nodes, primary, down, paused, failover, isFailingOver }) {
  promote.disabled = failover.blocked !== null
  setText(find('#blocked'), failover.blocked ?? '')
  if (failover.story !== null) setText(find('#story'), failover.story)

  const running = nodes.filter(node => node !== primary && !down.includes(node)).length
  setText(find('#replicas'), (running === 0 ? 'no' : running) + (running < 2 ? ' replica' : ' replicas'))

  for (const replica of replicas) {
    const node = replica.dataset.replica
    const isDown = down.includes(node)
    replica.hidden = node === primary
    offer(replica, 'pause', paused.includes(node) ? 'Resume' : 'Pause', isFailingOver || isDown)
    offer(replica, 'kill', isDown ? 'Restart' : 'Kill', isFailingOver)
  }
}

function offer(replica, control, label, isDisabled) {
  const button = replica.querySelector(`[data-control=${control}]`)
  setText(button, label)
  button.value = label.toLowerCase()
  button.ariaLabel = `${label} ${replica.dataset.replica}`
  button.disabled = isDisabled
}
