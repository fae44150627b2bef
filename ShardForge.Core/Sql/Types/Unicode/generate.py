#!/usr/bin/env python3
"""Writes the tables beside this file from the Unicode Character Database, CLDR and RFC 3454.

    python3 generate.py /usr/share/unicode        # the folder of Debian's packages unicode-data and unicode-cldr-core

Indexes on expressions such as lower(name) record the version in the first table, and are rebuilt when it changes.
"""
import html, pathlib, re, stringprep, sys

source, target = pathlib.Path(sys.argv[1]), pathlib.Path(__file__).parent


def rows(name):
    for line in (source / name).read_text(encoding="utf-8").splitlines():
        if line := line.split("#")[0].strip():
            yield [field.strip() for field in line.split(";")]


def with_property(name, wanted):
    found = set()
    for span, value, *_ in rows(name):
        if value == wanted:
            found.update(range(int(span.split("..")[0], 16), int(span.split("..")[-1], 16) + 1))
    return found


def boundaries(codes):
    """An inversion list: the first member of each range, then the first code point after it."""
    return [f"{code:X}" for code in sorted(codes ^ {code + 1 for code in codes})]


def write(name, **sections):
    lines = [f"# Written by generate.py from the Unicode Character Database {version}. See UNICODE-LICENSE."]
    for title, items in sections.items():
        lines += [f"[{title}]", ""]
        for item in items:
            if len(lines[-1]) + len(item) >= 140:
                lines.append("")
            lines[-1] = f"{lines[-1]} {item}".lstrip()
    (target / name).write_text("\n".join(lines) + "\n")


version = re.search(r"-([\d.]+)\.txt", (source / "DerivedCoreProperties.txt").read_text(encoding="utf-8"))[1]
data = {int(row[0], 16): row for row in rows("UnicodeData.txt")}
category = {}
for code, row in data.items():
    category.update(dict.fromkeys(range(max(category) if row[1].endswith("Last>") else code, code + 1), row[2]))
upper, lower = ({code: int(row[field], 16) for code, row in data.items() if row[field]} for field in (12, 13))

# The classes are those of the GNU C library's C.UTF-8, where digits other than 0 to 9 count as letters.
write("Characters.txt", version=[version],
      to_upper=[f"{code:X}:{other:X}" for code, other in upper.items()],
      to_lower=[f"{code:X}:{other:X}" for code, other in lower.items()],
      alpha=boundaries(with_property("DerivedCoreProperties.txt", "Alphabetic")
                       | {code for code, kind in category.items() if kind == "Nd" and code > 0x7F}),
      upper=boundaries(with_property("DerivedCoreProperties.txt", "Uppercase") | set(lower)),
      lower=boundaries(with_property("DerivedCoreProperties.txt", "Lowercase") | set(upper)),
      space=boundaries({*range(9, 14)} | {code for code, row in data.items() if row[2][0] == "Z" and "<noBreak>" not in row[5]}),
      print=boundaries({code for code, kind in category.items() if kind not in ("Cc", "Cs", "Zl", "Zp")}))

decompositions = {code: row[5].split() for code, row in data.items() if row[5]}
write("Normalization.txt",
      combining_class=[f"{code:X}:{int(row[3]):X}" for code, row in data.items() if row[3] != "0"],
      canonical=[":".join([f"{code:X}", *(part.lstrip("0") for part in parts)])
                 for code, parts in decompositions.items() if parts[0][0] != "<"],
      compatibility=[":".join([f"{code:X}", *(part.lstrip("0") for part in parts[1:])])
                     for code, parts in decompositions.items() if parts[0][0] == "<"],
      not_composed=boundaries(with_property("DerivedNormalizationProps.txt", "Full_Composition_Exclusion")))


def without_accents(code):
    """The Latin or Greek letter that a character is, apart from its marks, or None."""
    if re.fullmatch("[A-Za-z\u0391-\u03a9\u03b1-\u03c9]", chr(code)):
        return chr(code)
    base, *rest = [int(part, 16) for part in decompositions.get(code, ["0"]) if part[0] != "<"]
    return without_accents(base) if any(category[part][0] == "M" for part in rest) else None


# The table of the extension unaccent: accents go, ligatures are spelled out, and CLDR has the spellings of other letters and symbols.
plain = {code: "" for code in [*range(0x300, 0x363), *range(0x20DD, 0x20E1), *range(0x20E2, 0x20E5)]}
for code, parts in decompositions.items():
    letters = [without_accents(int(part, 16)) for part in parts if part[0] != "<"]
    if category[code][0] == "L" and len(letters) > 1 and (without_accents(code) or all(letters)):
        plain[code] = without_accents(code) or "".join(letters)
for line in html.unescape((source / "cldr/common/transforms/Latin-ASCII.xml").read_text(encoding="utf-8")).splitlines():
    if rule := re.match(r"(\S|\\u[0-9A-Fa-f]{4}) → (.+?) ;", line):
        code = int(rule[1][2:], 16) if len(rule[1]) > 1 else ord(rule[1])
        spelling = re.sub(r"\\(['\"])", r"\1", re.sub("^'(.+)'$", r"\1", rule[2])).strip()
        if spelling and not chr(code).isspace():
            plain[code] = spelling
plain |= {ord("Ё"): "Е", ord("ё"): "е", ord("℃"): "°C", ord("℉"): "°F"}
write("Accents.txt", plain=[":".join(f"{ord(each):X}" for each in chr(code) + text) for code, text in sorted(plain.items())])


def in_tables(*names):
    """The tables of RFC 3454 are fixed at Unicode 3.2; Python's standard library has them."""
    tests = [getattr(stringprep, f"in_table_{name}") for name in names]
    return boundaries({code for code in range(0x110000) if any(test(chr(code)) for test in tests)})


write("SaslPrep.txt", space=in_tables("c12"), dropped=in_tables("b1"),
      prohibited=in_tables("a1", "c12", "c21_c22", "c3", "c4", "c5", "c6", "c7", "c8", "c9"),
      right_to_left=in_tables("d1"), left_to_right=in_tables("d2"))
