// The current page is in the fragment of the address: #/page/item.

import { useLayoutEffect, useState } from "preact/hooks";

export function useRoute(): [page: string, item: string] {
  const [hash, setHash] = useState(location.hash);
  useLayoutEffect(() => {
    const update = () => setHash(location.hash);
    addEventListener("hashchange", update);
    return () => removeEventListener("hashchange", update);
  }, []);
  const [, page = "", ...item] = hash.split("/");
  return [page, item.join("/")];
}
