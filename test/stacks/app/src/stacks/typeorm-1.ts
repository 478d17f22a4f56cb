import * as typeorm from 'typeorm'
import { typeormStack } from '../typeorm.js'

export const { withOwnPool, byRecipe } = typeormStack(typeorm)
