/** A map of the world as a grid of dots. Made from Natural Earth's coast lines, which are in the public domain. */
import { PLACES, type Region } from './places.ts'

/** A map: `#` is land. Each character is a square of three degrees. The first one begins at 129.5° west, 68.5° north. */
const LAND = [
  '################   ###   #######                #########  ######## ###########################',
  '############# #    ##     ####      ##        #### #### #######################################',
  '############     ###       ##                #### #############################################',
  '############     #####                   #     ##  #######################################',
  '################ #######                 ##       ######################################',
  ' ############### ########               #### ##############################################',
  ' ################### #  #                  ################################################',
  '  ####################                     ########## # ###  ############################',
  '  ##################                    ####   # ###     ## ############################  #',
  '  ################                      ###     # # ######## ###################### ##',
  '  ################                      ###  ##   # ######## ####################### #   #',
  '    #############                        ######        ############################    ##',
  '    ############                        ######### ##################################',
  '     ######                            #################### ########################',
  '       ####                           ################# #### #   ##################',
  '        ###     #                     ################# #######   ####### #######',
  '        ###  #     #                  ################## #####     ####   #### #',
  '            ###                       ################## ####       ##      ###    #',
  '              #                       ###################           ##      ####   ##',
  '                  ####                ######################         #        #',
  '                 #######               #####################                #',
  '                 #########                    #############                # #   #',
  '                 ##########                   ############                  #   ####',
  '                ############                  ###########                    #  ## #   # #',
  '                ###############                #########                                 ###',
  '                 ###############                ########                        #        ## #',
  '                 ##############                 #########',
  '                  ############                 ##########  #                         ###  #',
  '                   ###########                 #########  ##                        ##### ##',
  '                    ##########                 ########   #                        ##########',
  '                    #########                   #######   #                      ############',
  '                    #######                     ######                           #############',
  '                   ########                      #####                           #############',
  '                   #######                       ####                             #### #######',
  '                   #####                                                          #      ####',
  '                   #####                                                                  #',
  '                   ##                                                                      ##',
]
const DEGREES = 3
const WEST = -129.5
const NORTH = 68.5

export type Point = readonly [x: number, y: number]

export const WIDTH = Math.max(...LAND.map(row => row.length))
export const HEIGHT = LAND.length

/** The land as an SVG path of dots. They need round line caps. */
export function landPath(): string {
  return LAND.map((row, y) => [...row].map((char, x) => (char === '#' ? `M${x}.5 ${y}.5h0` : '')).join('')).join('')
}

/** Where a region is on the map. */
export function pointOf(region: Region): Point {
  const { longitude, latitude } = PLACES[region]
  return [(longitude - WEST) / DEGREES, (NORTH - latitude) / DEGREES]
}

/** The curve between two regions, as an SVG path, and the point at its middle. */
export function routeBetween([from, to]: readonly [Region, Region]): { readonly path: string; readonly middle: Point } {
  const [[x1, y1], [x2, y2]] = [pointOf(from), pointOf(to)]
  // The longest route leads south around the others.
  const rise = Math.abs(x2 - x1) > WIDTH / 2 ? -0.35 : 0.25
  const bend: Point = [(x1 + x2) / 2, (y1 + y2) / 2 - rise * Math.abs(x2 - x1)]
  const text = (numbers: Point) => numbers.map(each => each.toFixed(1)).join(' ')
  return {
    path: `M${text([x1, y1])}Q${text(bend)} ${text([x2, y2])}`,
    middle: [(x1 + x2) / 4 + bend[0] / 2, (y1 + y2) / 4 + bend[1] / 2],
  }
}
