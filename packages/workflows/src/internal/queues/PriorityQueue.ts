/**
 * Values in an order, of which only the first can be taken: a binary heap.
 */
import type { Order } from "effect/Order"

export class PriorityQueue<A> {
  private readonly order: Order<A>
  /** The children of the value at `i` are at `2 * i + 1` and `2 * i + 2`, and not before it. */
  private heap: Array<A> = []

  constructor(order: Order<A>) {
    this.order = order
  }

  get size(): number {
    return this.heap.length
  }

  /** The first value. */
  peek(): A | undefined {
    return this.heap[0]
  }

  add(value: A): void {
    const { heap } = this
    let at = heap.length
    while (at > 0) {
      const parent = (at - 1) >> 1
      if (this.order(value, heap[parent]!) >= 0) break
      heap[at] = heap[parent]!
      at = parent
    }
    heap[at] = value
  }

  /** Removes the first value, and returns it. */
  take(): A | undefined {
    const { heap } = this
    const first = heap[0]
    const last = heap.pop()
    if (heap.length > 0) this.sink(last!)
    return first
  }

  /** In no order. */
  values(): ReadonlyArray<A> {
    return this.heap
  }

  /** Keeps only these values. */
  replace(values: Iterable<A>): void {
    this.heap = Array.from(values).toSorted(this.order)
  }

  /** Puts a value in the place of the first one, and moves it down to where it belongs. */
  private sink(value: A): void {
    const { heap } = this
    let at = 0
    while (true) {
      let child = 2 * at + 1
      if (child >= heap.length) break
      if (child + 1 < heap.length && this.order(heap[child + 1]!, heap[child]!) < 0) child++
      if (this.order(value, heap[child]!) <= 0) break
      heap[at] = heap[child]!
      at = child
    }
    heap[at] = value
  }
}
