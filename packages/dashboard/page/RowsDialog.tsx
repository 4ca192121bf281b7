/**
 * The dialog that shows the rows of a SQL machine's table, a page at a time. `Machines.tsx` opens it, and
 * `calls.ts` reads the rows. Nothing here can change them.
 *
 * The rows are read only when the user asks for them, and are not polled, because sorting by a column without
 * an index reads the whole table.
 */
import { useEffect, useState } from "preact/hooks"
import { type Cell, maxCellLength, pageSize, readRows, type RowRange, type Rows } from "./calls.ts"
import { asSentence, unambiguous } from "./format.ts"
import { Pager, Panel } from "./Panel.tsx"
import type { Answer } from "./request.ts"

export const RowsDialog = (props: {
  readonly machine: string
  readonly table: string
  readonly onClose: () => void
}) => {
  const { machine, onClose, table } = props
  const [wanted, setWanted] = useState<RowRange>({ skipped: 0 })
  // The last answer stays while the next is read, so that a column's button keeps the keyboard focus.
  const [shown, setShown] = useState<{ readonly range: RowRange; readonly answer: Answer<Rows> }>()
  useEffect(() => {
    let isWanted = true
    void readRows(machine, table, wanted).then((answer) => isWanted && setShown({ range: wanted, answer }))
    return () => {
      isWanted = false
    }
  }, [wanted])

  const { answer, range = wanted } = shown ?? {}
  const rowCount = answer !== undefined && "result" in answer ? answer.result.rows.length : 0
  const footer = (
    <>
      <Pager
        skipped={range.skipped}
        shown={Math.min(rowCount, pageSize)}
        hasNext={rowCount > pageSize}
        onTurn={(step) => setWanted({ ...range, skipped: range.skipped + step * pageSize })}
      />
      <button onClick={() => setWanted({ ...range })}>Refresh</button>
    </>
  )
  const sortBy = (column: string): void => {
    const isDescending = range.order?.column === column && !range.order.isDescending
    setWanted({ skipped: 0, order: { column, isDescending } })
  }
  return (
    <Panel class="rows" title={`Rows of ${unambiguous(table)}`} footer={footer} onClose={onClose}>
      <div
        key={range.skipped}
        class="fill"
        tabIndex={0}
        role="group"
        aria-label="Rows"
        aria-busy={shown?.range !== wanted}
      >
        {answer === undefined && <p class="soft none">Reading the rows…</p>}
        {answer !== undefined &&
          ("problem" in answer ? (
            <p class="failure" role="alert">{`The rows cannot be read: ${asSentence(answer.problem)}`}</p>
          ) : (
            <Table {...answer.result} range={range} onSort={sortBy} />
          ))}
      </div>
    </Panel>
  )
}

const Table = (props: Rows & { readonly range: RowRange; readonly onSort: (column: string) => void }) => {
  const { columns, onSort, range, rows } = props
  const direction = range.order?.isDescending === true ? "descending" : "ascending"
  return (
    <>
      <table>
        <thead>
          <tr>
            {columns.map((column) => (
              <th key={column} scope="col" aria-sort={column === range.order?.column ? direction : undefined}>
                <button class="link-button" title="Sort by this column" onClick={() => onSort(column)}>
                  {unambiguous(column)}
                </button>
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.slice(0, pageSize).map((row, rowIndex) => (
            <tr key={rowIndex}>
              {row.map((cell, columnIndex) => (
                <td key={columnIndex}>
                  <Value cell={cell} />
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
      {rows.length === 0 && (
        <p class="soft none">{range.skipped === 0 ? "The table has no rows." : "There are no more rows."}</p>
      )}
    </>
  )
}

/** A longer text shows only its beginning until the user opens it. */
const maxInlineLength = 48

const Value = ({ cell }: { readonly cell: Cell }) => {
  if (cell === null) return <i class="soft">NULL</i>
  if (typeof cell === "number") return <>{cell}</>
  if (cell.length <= maxInlineLength) return <>{unambiguous(cell)}</>
  // SQLite counts code points, and not the UTF-16 units of `length`.
  const characters = Array.from(cell)
  return (
    <details>
      <summary>{`${unambiguous(characters.slice(0, maxInlineLength).join(""))}…`}</summary>
      <pre>{characters.slice(0, maxCellLength).join("")}</pre>
      {characters.length > maxCellLength && (
        <p class="soft">
          This is only the beginning. <code>effect-raft sql --json</code> prints all of it.
        </p>
      )}
    </details>
  )
}
