import { MachineAtoms } from "@effect-raft/web"
import { contract } from "./contract.ts"

export const chat = MachineAtoms.make(contract, {
  urls: ["/chat"],
  // Leave this out if your login is a cookie.
  token: () => localStorage.getItem("token")
})

export const messages = chat.list("Messages", { cursor: ({ id }) => id, pageSize: 30 })

// Until the server has given a message its id, it has a negative one.
let lastDraftId = 0

export const sendMessage = chat.command("Send", ({ channel, text }, update) => {
  const draft = { id: --lastDraftId, channel, author: "you", text }
  update("Messages", { channel }, (all) => [draft, ...all])
})

export const deleteMessage = chat.command("Delete", ({ channel, id }, update) =>
  update("Messages", { channel }, (all) => all.filter((message) => message.id !== id))
)
