/**
 * Patches a method of one of an ORM's objects, so that other libraries can still patch it too.
 *
 * A bound method would break two of their habits. Row-level security libraries copy the object's properties into an instance of a
 * subclass, whose own method must then run. Test libraries replace the prototype's method long after `attach()`.
 */
type Method = (...args: never[]) => unknown

/** `proceed` calls what would have run without the patch, with the caller's `this` and arguments. */
type Around<M extends Method> = (proceed: () => ReturnType<M>, ...args: Parameters<M>) => ReturnType<M>

export function wrapMethod<K extends string, T extends Record<K, Method>>(owner: T, name: K, around: Around<T[K]>): void {
  const isInherited = !Object.hasOwn(owner, name)

  // A proxy keeps the function's `length` and properties, which libraries check.
  owner[name] = new Proxy(owner[name], {
    apply(earlier, self, args) {
      const receiver = self ?? owner
      const method = (isInherited && methodOfClass(receiver, name)) || earlier
      return around(() => Reflect.apply(method, receiver, args), ...(args as Parameters<T[K]>))
    },
  })
}

/** Does not use `getPrototypeOf`, because the prototype of a view from `Object.create()` is the patched object itself. */
function methodOfClass(instance: object, name: string): Method | undefined {
  return instance.constructor.prototype[name]
}
