using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Executor.Spilling;
using ShardForge.Sql.Types;

namespace ShardForge.Tests.Sql.Execution;

public sealed class RowSorterTests
{
    private static readonly string[] s_textParts = ["", " ", "a", "abcdefgh", "\u0001", "þ", "ÿ", "Ā", "\uFFFD", "😀", "😁"];

    private static readonly (SqlType Type, string[] Values)[] s_kinds =
    [
        (SqlTypes.Int8, ["-9223372036854775808", "-1", "0", "255", "256", "65536", "9223372036854775807"]),
        (SqlTypes.Float8, ["-Infinity", "-1.5", "-5e-324", "-0", "0", "5e-324", "2", "Infinity", "NaN"]),
        (SqlTypes.Numeric, ["-Infinity", "-1e400", "-1", "0.0", "1e-400", "1", "1.0", "1.00000000000000000001", "9007199254740993",
            "9007199254740992.5", "1e400", "Infinity", "NaN"]),
        (SqlTypes.Uuid, ["00000001-0000-0000-0000-000000000000", "01000000-ff00-0000-0000-000000000000",
            "01000000-00ff-0000-0000-000000000000", "01000000-00ff-0000-8000-000000000000", "80000000-0000-0000-0000-000000000000"]),
        (SqlTypes.Interval, ["1 day", "24 hours", "-1 mon", "31 days"]),
        (SqlTypes.Text, []),
        (SqlTypes.Char, []),
    ];

    [Category("Slow")]
    [Test]
    public void The_sorter_matches_a_stable_comparison_sort([Range(1, 3)] int seed)
    {
        Random random = new(seed);
        for (int round = 0; round < 60; round++)
        {
            (SqlType Type, string[] Values)[] kinds = random.GetItems(s_kinds, 1 + random.Next(3));
            SortKey[] keys = [.. kinds.Select((kind, i) =>
                SortKey.OfSlot(kind.Type, i) with { IsDescending = random.Next(2) == 0, IsNullsFirst = random.Next(2) == 0 })];
            string common = random.Next(2) == 0 ? "" : "the same beginning";
            List<SqlValue[]> rows = [.. Enumerable.Range(0, random.Next(1_500)).Select(_ => Array.ConvertAll(kinds, kind =>
                random.Next(20) == 0 ? SqlValue.Null : kind.Type.Format.Parse(kind.Values.Length > 0 ? random.GetItems(kind.Values, 1)[0]
                    : common + string.Concat(random.GetItems(s_textParts, 3)), EvaluationContext.Default)))];
            RowSorter sorter = new(keys, [.. keys.Select(static (_, i) => (Index)i)], CancellationToken.None);
            SqlValue[][] expected = [.. rows.Order(Comparer<SqlValue[]>.Create((left, right) => sorter.Compare(left, right)))];
            sorter.Sort(rows);
            Assert.That(rows.SequenceEqual(expected), $"round {round}: {string.Join(", ", kinds.Select(static kind => kind.Type))}");
        }
    }
}
