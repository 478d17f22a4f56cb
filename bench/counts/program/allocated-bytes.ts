import { GCProfiler, getHeapStatistics } from 'node:v8'

/** Returns how much the heap has grown during `work`, plus what the garbage collector has freed meanwhile. */
export async function allocatedBytes(work: () => Promise<unknown>): Promise<number> {
  const profiler = new GCProfiler()
  profiler.start()
  const before = getHeapStatistics().used_heap_size
  await work()
  let bytes = getHeapStatistics().used_heap_size - before

  for (const { beforeGC, afterGC } of profiler.stop().statistics) {
    bytes += beforeGC.heapStatistics.usedHeapSize - afterGC.heapStatistics.usedHeapSize
  }
  return bytes
}
