import { REGIONS } from './places.ts'
import { HEIGHT, pointOf, WIDTH } from './world.ts'

/** The CSS that positions each city's label on the map. The page's content security policy forbids inline styles. */
export function cityStyles(): string {
  return REGIONS.map(region => {
    const [x, y] = pointOf(region)
    return `.city[data-region=${region}] { left: ${percent(x / WIDTH)}; top: ${percent(y / HEIGHT)}; }`
  }).join('\n')
}

function percent(share: number): string {
  return `${(100 * share).toFixed(1)}%`
}
