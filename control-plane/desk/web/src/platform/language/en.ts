// English. A message is its own text, unless it depends on a number.
import type { Catalogue } from "./messages";

export const catalogue: Partial<Catalogue> = {
  "Cases assigned to you": "Assigned to you",
  "Cases that need approval": "Needs approval",
  "Open case": "Open",
  "Open cases": "Open",
  "Open conversation": "Open",
  "Resolved cases": "Resolved",
  "Resolved conversation": "Resolved",
  "Resolved conversations": "Resolved",
  "Snoozed conversation": "Snoozed",
  "There are only {0} days of history.":
    "There {0, plural, one {is} other {are}} only {0} {0, plural, one {day} other {days}} of history.",
  "To (recipients)": "To",
  "{0} answers": "{0} {0, plural, one {answer} other {answers}}",
  "{0} articles were created and {1} updated.":
    "{0} {0, plural, one {article was} other {articles were}} created and {1} updated.",
  "{0} contacts were created and {1} updated.":
    "{0} {0, plural, one {contact was} other {contacts were}} created and {1} updated.",
  "{0} conversations": "{0} {0, plural, one {conversation} other {conversations}}",
  "{0} leads were added, and {1} were known.":
    "{0} {0, plural, one {lead was} other {leads were}} added, and {1} {1, plural, one {was} other {were}} known.",
  "{0} machines": "{0} {0, plural, one {machine} other {machines}}",
  "{0} of {1} first contacts": "{0} of {1} first {1, plural, one {contact} other {contacts}}",
  "{0} of {1} first responses": "{0} of {1} first {1, plural, one {response} other {responses}}",
  "{0} of {1} waits": "{0} of {1} {1, plural, one {wait} other {waits}}",
  "{0} users were created and {1} updated.":
    "{0} {0, plural, one {user was} other {users were}} created and {1} updated.",
};
