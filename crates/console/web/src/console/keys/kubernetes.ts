// Reads the kind and name of an object that Kubernetes stored as protobuf. After four magic bytes, field
// 1 has the API version and kind, and field 2 the object, whose own field 1 has its metadata.

import { type Bytes, shown } from "./bytes";

const MAGIC = "k8s\0";
const LENGTH_DELIMITED = 2;

/** Facts for display; none if the value is not such an object. */
export function describeObject(value: Bytes): [name: string, value: string][] {
  const provider = /^k8s:enc:(\w+):/.exec(value)?.[1];
  if (provider) return [["Kubernetes object", `encrypted with ${provider}`]];
  if (!value.startsWith(MAGIC)) return [];
  const envelope = fields(value.slice(MAGIC.length));
  const type = fields(envelope.get(1));
  const metadata = fields(fields(envelope.get(2)).get(1));
  const facts = {
    "Kubernetes kind": type.get(2),
    "API version": type.get(1),
    Name: metadata.get(1),
    Namespace: metadata.get(3),
  };
  return Object.entries(facts).flatMap(([name, text]) => (text ? [[name, shown(text)]] : []));
}

/** The strings and messages of a message, by their numbers. Ends at anything unexpected. */
function fields(message: Bytes = ""): Map<number, Bytes> {
  const found = new Map<number, Bytes>();
  let at = 0;
  const varint = () => {
    let value = 0;
    for (let scale = 1; at < message.length; scale *= 128) {
      const byte = message.charCodeAt(at++);
      value += (byte & 127) * scale;
      if (byte < 128) break;
    }
    return value;
  };
  while (at < message.length) {
    const [tag, number] = [varint(), varint()];
    if (tag % 8 === 0) continue;
    if (tag % 8 !== LENGTH_DELIMITED || !(number <= message.length - at)) break;
    found.set(Math.floor(tag / 8), message.slice(at, at + number));
    at += number;
  }
  return found;
}
