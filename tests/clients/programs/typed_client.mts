// Calls of the JavaScript client that have to compile, and others that must not.
import { Bellwether, BellwetherError, type State } from "bellwether";

const client = new Bellwether(["https://a.example", "https://b.example"], { getToken: async () => null, pingMs: 5000 });
const state: State = client.state;
const chat = client.subscribe<{ text: string }>("events/chat:1", { from: "last:20", enter: { color: "red" } });
chat.on("message", ({ payload }) => payload.text.length).on("error", (error) => error.reason);
const price: number = (await client.request<{ cents: number }>("events/prices:ask", {}, { timeoutMs: 100 })).payload.cents;
await chat.publish({ text: `${state} ${price}` }).catch((error) => error instanceof BellwetherError && error.reason);

// @ts-expect-error: no such event
chat.on("publication", () => {});
// @ts-expect-error: no such field
chat.on("message", ({ payload }) => payload.number);
// @ts-expect-error: the wrong payload
chat.publish({ text: 1 });
// @ts-expect-error: a token is a string
new Bellwether("/", { getToken: () => 1 });
