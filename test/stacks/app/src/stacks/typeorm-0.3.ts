import * as typeorm from 'typeorm03'
import { typeormStack } from '../typeorm.js'

export const { withOwnPool, byRecipe } = typeormStack(typeorm)
