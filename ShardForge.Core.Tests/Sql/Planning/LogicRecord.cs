using System.Globalization;
using System.Security.Cryptography;
using System.Text;

namespace ShardForge.Tests.Sql.Planning;

/// <summary>One statement or query of a file in SQLite's sqllogictest format, with its expected result.</summary>
/// <remarks>
/// <paramref name="Head"/> is <c>statement ok</c>, <c>statement error</c>, or <c>query</c> with column types and sort mode.
/// </remarks>
internal sealed record LogicRecord(string[] Head, string Sql, string[] Expected)
{
    /// <summary>Reads the records of a file that apply to PostgreSQL.</summary>
    public static IEnumerable<LogicRecord> Read(string path)
    {
        foreach (string block in File.ReadAllText(path).ReplaceLineEndings("\n").Split("\n\n"))
        {
            string[] lines = [.. block.Split('\n').Where(static line => line.Length > 0 && line[0] != '#')];
            string[][] conditions =
                [.. lines.Select(static line => line.Split(' ')).TakeWhile(static words => words[0] is "onlyif" or "skipif")];
            if (conditions.Length == lines.Length || conditions.Any(static words => words[0] == "onlyif" != (words[1] == "postgresql")))
                continue;
            string[] head = lines[conditions.Length].Split(' ');
            if (head[0] == "halt")
                yield break;
            string[] sql = [.. lines.Skip(conditions.Length + 1).TakeWhile(static line => line != "----")];
            if (head[0] is "statement" or "query")
                yield return new LogicRecord(head, string.Join('\n', sql), [.. lines.Skip(conditions.Length + sql.Length + 2)]);
        }
    }

    public bool IsMetBy(Outcome outcome)
    {
        if (Head[0] == "statement" || outcome.Error is not null)
            return outcome.Error is not null == (Head[1] == "error");
        IEnumerable<string[]> rows = outcome.Rows.Select(row => row.Select(Render).ToArray());
        if (Head is [_, _, "rowsort", ..])
            rows = rows.OrderBy(static row => string.Join('\0', row), StringComparer.Ordinal);
        string[] values = [.. rows.SelectMany(static row => row)];
        if (Head is [_, _, "valuesort", ..])
            Array.Sort(values, StringComparer.Ordinal);
        byte[] text = System.Text.Encoding.UTF8.GetBytes(string.Concat(values.Select(static value => value + "\n")));
        string hash = Convert.ToHexStringLower(CryptographicOperations.HashData(HashAlgorithmName.MD5, text));
        return Expected.SequenceEqual(values) || Expected.SequenceEqual([$"{values.Length} values hashing to {hash}"]);
    }

    private string Render(string? value, int column) => (value, Head[1].ElementAtOrDefault(column)) switch
    {
        (null, _) => "NULL",
        ("t" or "f", 'I') => value == "t" ? "1" : "0",
        (_, 'I') => decimal.Truncate(NumberOf(value)).ToString("0", CultureInfo.InvariantCulture),
        (_, 'R') => NumberOf(value).ToString("0.000", CultureInfo.InvariantCulture),
        ("", _) => "(empty)",
        _ => string.Concat(value.Select(static each => Ascii.IsValid(each) && !char.IsControl(each) ? each : '@')),
    };

    private static decimal NumberOf(string value) =>
        decimal.TryParse(value, NumberStyles.Float, CultureInfo.InvariantCulture, out decimal number) ? number : 0;
}
