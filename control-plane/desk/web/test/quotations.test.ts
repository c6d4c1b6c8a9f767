import assert from "node:assert/strict";
import { test } from "node:test";
import { splitQuotations, withoutQuotations } from "../src/records/conversations/quotations";

const visible = (text: string) =>
  splitQuotations(text)
    .map((part) => (part.isQuoted ? "…" : part.text))
    .join("|");

const OUTLOOK = "From: Support\nSent: Monday\nTo: Ana\nSubject: Lamp\n\nEarlier";

test("an e-mail's quotation is folded with its introduction", () => {
  for (const quotation of [
    "On Mon, 4 Jan 2027 at 09:12, Support <s@example.com> wrote:\n> Earlier\n>\n> > First",
    "On Mon, 4 Jan 2027 at 09:12, Support <\ns@example.com> wrote:\n\n> Earlier",
    "s@example.com 写道：\n> 您好",
    `________________________________\n${OUTLOOK}`,
    `-----Original Message-----\n${OUTLOOK}`,
    "Von: Support\nGesendet: Montag\nAn: Ana\nBetreff: Lampe\n\nFrüher",
  ]) {
    const text = `Thank you.\n\n${quotation}`;
    assert.equal(visible(text), "Thank you.|…", quotation);
    assert.equal(splitQuotations(text)[1]?.text, quotation);
  }
  assert.equal(visible(`Yes.\n${"> Earlier\n".repeat(5)}\nAna`), "Yes.|…|Ana");
  assert.equal(visible("You promised this:\n> A refund"), "You promised this:|…");
});

test("answers between quoted lines, forwarded mail and a mail that only quotes stay open", () => {
  for (const text of [
    "> Which colour?\nBlue.\n> Which size?\nLarge.",
    `See below.\n\n---------- Forwarded message ---------\n${OUTLOOK}`,
    "> Only this",
    "From: Berlin\nTo: Paris\nPlease book that.",
  ])
    assert.equal(visible(text), text);
});

test("a preview has only the sender's own words", () => {
  assert.equal(withoutQuotations("Thanks.\n\ns@example.com wrote:\n> A\n> > B"), "Thanks.");
  assert.equal(withoutQuotations("> Which colour?\nBlue.\n> Which size?\nLarge."), "Blue. Large.");
  assert.equal(withoutQuotations(`Yes.\n\n${OUTLOOK}`), "Yes.");
  assert.equal(withoutQuotations("> Only this"), "> Only this");
});
