/**
 * Counts the bytes of newly allocated buffers, from which `pnpm cost` tells how often a large value is
 * copied. Buffers lie outside V8's heap, and allocating many triggers full garbage collections.
 *
 * Node keeps no such total, so this module wraps the built-in functions that allocate buffers. It misses
 * strings and SQLite's own memory.
 */
import * as Effect from "effect/Effect"
import { Readable } from "node:stream"

/** Smaller buffers are ignored: `Buffer` takes them from a pool, and they are not copies of a large value. */
const minBytes = 1024

let totalBytes = 0

/** The bytes that were allocated while `count` was in effect. */
export const readTotalBytes = (): number => totalBytes

/**
 * Picks the new buffer from the result and the first argument of a call, or returns `undefined` if there is
 * none.
 */
type FindBuffer = (result: unknown, firstArgument: unknown) => unknown

/**
 * A call such as `new Uint8Array(arrayBuffer)` allocates nothing: it returns a view of the existing memory.
 */
const resultUnlessView: FindBuffer = (result, firstArgument) =>
  firstArgument instanceof ArrayBuffer ? undefined : result

/**
 * The functions to wrap. Each row has an object, the names of its functions, and where their new buffer is.
 */
const allocators: ReadonlyArray<
  readonly [owner: object, names: ReadonlyArray<string>, findBuffer: FindBuffer]
> = [
  // The prototype that all typed arrays share.
  [Object.getPrototypeOf(Uint8Array.prototype) as object, ["slice"], resultUnlessView],
  [ArrayBuffer.prototype, ["slice"], resultUnlessView],
  [TextEncoder.prototype, ["encode"], resultUnlessView],
  [Buffer, ["alloc", "allocUnsafe", "allocUnsafeSlow", "concat", "copyBytesFrom", "from"], resultUnlessView],
  [globalThis, ["Uint8Array", "ArrayBuffer"], resultUnlessView],
  // Native code allocates the chunks that a socket reads, so they are counted when they enter its stream.
  [Readable.prototype, ["push"], (_, chunk) => chunk]
]

/** Returns a stand-in for the function or constructor `real`, which adds each new buffer to `totalBytes`. */
const withCounting = (real: () => unknown, findBuffer: FindBuffer) => {
  const run = <A>(allocate: () => A, firstArgument: unknown): A => {
    const totalBefore = totalBytes
    const result = allocate()
    const buffer = findBuffer(result, firstArgument)
    // One allocator may have called another, which has counted this result already.
    const isAlreadyCounted = buffer === result && totalBytes > totalBefore
    const bytes = ArrayBuffer.isView(buffer) || buffer instanceof ArrayBuffer ? buffer.byteLength : 0
    if (!isAlreadyCounted && bytes >= minBytes) totalBytes += bytes
    return result
  }
  return new Proxy(real, {
    apply: (_, self, args) => run(() => Reflect.apply(real, self, args) as unknown, args[0]),
    construct: (_, args, target) => run(() => Reflect.construct(real, args, target) as object, args[0])
  })
}

/** Wraps the allocating functions of the whole process, and restores them when the scope closes. */
export const count = Effect.gen(function* () {
  for (const [owner, names, findBuffer] of allocators) {
    for (const name of names) {
      const real = Reflect.get(owner, name) as () => unknown
      yield* Effect.acquireRelease(
        Effect.sync(() => Reflect.set(owner, name, withCounting(real, findBuffer))),
        () => Effect.sync(() => Reflect.set(owner, name, real))
      )
    }
  }
})
