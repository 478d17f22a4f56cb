// Compiled where the types of pg are not installed.
import { startProxy } from 'tidemark/proxy'

const proxy = await startProxy({ primary: 'postgres://nowhere/', replicas: process.env.REPLICA_URLS, guarantee: 'commit-wait' })
export const url: string = proxy.url

// @ts-expect-error The types of the library are there, or this would be `any`.
proxy.urls
