/**
 * A priority queue, implemented as a binary min-heap. The _first_ value is the smallest one according to
 * `order`, and it is the only one that can be removed. Equal values come out in no particular order.
 */
import type { Order } from "effect/Order"

export class PriorityQueue<A> {
  private readonly order: Order<A>
  /**
   * The children of the value at `i` are at `2 * i + 1` and `2 * i + 2`. No child is smaller than its parent.
   */
  private readonly heap: Array<A> = []

  constructor(order: Order<A>) {
    this.order = order
  }

  get size(): number {
    return this.heap.length
  }

  /** Returns the first value without removing it. */
  peek(): A | undefined {
    return this.heap[0]
  }

  add(value: A): void {
    const { heap } = this
    // Start with a hole at the end. Move larger parents down into it, until `value` fits there.
    let hole = heap.length
    while (hole > 0) {
      const parent = (hole - 1) >> 1
      if (this.order(value, heap[parent]!) >= 0) break
      heap[hole] = heap[parent]!
      hole = parent
    }
    heap[hole] = value
  }

  /** Removes the first value, and returns it. */
  take(): A | undefined {
    const { heap } = this
    const first = heap[0]
    const last = heap.pop()
    if (heap.length > 0) this.replaceFirst(last!)
    return first
  }

  /** Overwrites the first value with `value`, and restores the order of the heap. */
  private replaceFirst(value: A): void {
    const { heap } = this
    // Start with a hole at the root. Move the smaller of its children up into it, until `value` fits there.
    let hole = 0
    while (true) {
      const left = 2 * hole + 1
      const right = left + 1
      if (left >= heap.length) break
      const isRightSmaller = right < heap.length && this.order(heap[right]!, heap[left]!) < 0
      const child = isRightSmaller ? right : left
      if (this.order(value, heap[child]!) <= 0) break
      heap[hole] = heap[child]!
      hole = child
    }
    heap[hole] = value
  }
}
