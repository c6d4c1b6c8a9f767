import { useLayoutEffect, useRef } from "preact/hooks";

/** Returns the properties of a log that stays at its end, unless the reader has scrolled away. */
export function useFollow(startsAtEnd = true) {
  const ref = useRef<HTMLOListElement>(null);
  const isAtEnd = useRef(startsAtEnd);
  const top = useRef(0);
  const follow = () => isAtEnd.current && ref.current?.scrollTo(0, ref.current.scrollHeight);
  useLayoutEffect(() => void follow());
  useLayoutEffect(() => {
    // A growing composer or a banner makes the log shorter.
    const observer = new ResizeObserver(follow);
    if (ref.current) observer.observe(ref.current);
    return () => observer.disconnect();
  }, []);
  const onScroll = ({ currentTarget: list }: { currentTarget: HTMLOListElement }) => {
    const isNearEnd = list.scrollHeight - list.scrollTop - list.clientHeight < 80;
    // The browser also scrolls down by itself when the text above grows.
    isAtEnd.current = isNearEnd || (isAtEnd.current && list.scrollTop >= top.current);
    top.current = list.scrollTop;
  };
  return { ref, onScroll, onLoadCapture: follow };
}
