/**
 * Counts the bytes of new buffers, which lie outside V8's heap and trigger its full collections. Node has no
 * such total, so this wraps the functions that allocate them. It misses strings and the memory of SQLite.
 */
import * as Effect from "effect/Effect"
import { Readable } from "node:stream"

/** `Buffer` takes smaller ones from a pool, and they are not copies of a large value. */
const minBytes = 1024

let totalBytes = 0

/** The bytes that were allocated while `count` was in effect. */
export const readTotalBytes = (): number => totalBytes

/** Finds the new buffer among the result and the first argument of a call. */
type Select = (result: unknown, argument: unknown) => unknown

const unlessView: Select = (result, argument) => (argument instanceof ArrayBuffer ? undefined : result)

const allocators: ReadonlyArray<readonly [owner: object, names: ReadonlyArray<string>, select: Select]> = [
  [Object.getPrototypeOf(Uint8Array.prototype) as object, ["slice"], unlessView],
  [ArrayBuffer.prototype, ["slice"], unlessView],
  [TextEncoder.prototype, ["encode"], unlessView],
  [Buffer, ["alloc", "allocUnsafe", "allocUnsafeSlow", "concat", "copyBytesFrom", "from"], unlessView],
  [globalThis, ["Uint8Array", "ArrayBuffer"], unlessView],
  // Native code allocates the chunks that a socket reads.
  [Readable.prototype, ["push"], (_, chunk) => chunk]
]

const wrap = (real: () => unknown, select: Select) => {
  const run = <A>(allocate: () => A, argument: unknown): A => {
    const before = totalBytes
    const result = allocate()
    const buffer = select(result, argument)
    // One allocator may have called another, which has counted this result already.
    const isCounted = buffer === result && totalBytes > before
    const bytes = ArrayBuffer.isView(buffer) || buffer instanceof ArrayBuffer ? buffer.byteLength : 0
    if (!isCounted && bytes >= minBytes) totalBytes += bytes
    return result
  }
  return new Proxy(real, {
    apply: (_, self, args) => run(() => Reflect.apply(real, self, args) as unknown, args[0]),
    construct: (_, args, target) => run(() => Reflect.construct(real, args, target) as object, args[0])
  })
}

/** Counts until the scope closes. */
export const count = Effect.gen(function* () {
  for (const [owner, names, select] of allocators) {
    for (const name of names) {
      const real = Reflect.get(owner, name) as () => unknown
      yield* Effect.acquireRelease(
        Effect.sync(() => Reflect.set(owner, name, wrap(real, select))),
        () => Effect.sync(() => Reflect.set(owner, name, real))
      )
    }
  }
})
