#!/usr/bin/env python3
"""Writes the three tables beside this file from the Unicode Character Database and from RFC 3454.

    python3 generate.py /usr/share/unicode        # the folder of Debian's package unicode-data

Indexes on expressions such as lower(name) record the version in the first table, and are rebuilt when it changes.
"""
import pathlib, re, stringprep, sys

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


def in_tables(*names):
    """The tables of RFC 3454 are fixed at Unicode 3.2; Python's standard library has them."""
    tests = [getattr(stringprep, f"in_table_{name}") for name in names]
    return boundaries({code for code in range(0x110000) if any(test(chr(code)) for test in tests)})


write("SaslPrep.txt", space=in_tables("c12"), dropped=in_tables("b1"),
      prohibited=in_tables("a1", "c12", "c21_c22", "c3", "c4", "c5", "c6", "c7", "c8", "c9"),
      right_to_left=in_tables("d1"), left_to_right=in_tables("d2"))
