using System.Data.Common;
using System.Globalization;
using ShardForge.Sql;

namespace ShardForge.Tests.Docs;

/// <summary>SQL limits in docs/reference/limits.md are exact: the stated size works, and one more fails with the stated SQLSTATE.</summary>
public sealed class LimitsPageTests
{
    /// <summary>For the first words of a row, the statement of a given size.</summary>
    private static readonly Dictionary<string, Func<int, string>> s_statements = new(StringComparer.Ordinal)
    {
        ["columns of a table"] = static size => $"create table t{size} ({List(size, "c# int")})",
        ["entries of a select list"] = static size => $"select {List(size, "#")}",
        ["columns of an index"] = static size => $"create table t{size} ({List(size, "c# int")}, unique ({List(size, "c#")}))",
        ["arguments of a function"] = static size => $"select concat({List(size, "#")})",
        ["dimensions of an array"] = static size => $"select array_fill(0, array[{List(size, "1")}])",
        ["bytes of a `notify` payload"] = static size => $"notify c, '{new string('x', size)}'",
        ["grouping sets"] = static size => $"select 1 where false group by grouping sets ({List(size, "()")})",
    };

    private static IEnumerable<string> Limits => s_statements.Keys;

    [TestCaseSource(nameof(Limits))]
    public async Task The_stated_size_works_and_one_more_is_refused(string limit)
    {
        string[] row = new ReferencePage("limits.md").Rows("Fixed limits of SQL")
            .Single(each => each[0].StartsWith(limit, StringComparison.Ordinal));
        int size = int.Parse(row[1], NumberStyles.AllowThousands, CultureInfo.InvariantCulture);
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using DbCommand fits = db.Sql.CreateCommand(s_statements[limit](size));
        await using DbCommand tooLarge = db.Sql.CreateCommand(s_statements[limit](size + 1));

        await fits.ExecuteNonQueryAsync();
        ShardForgeSqlException? error = await Assert.ThrowsAsync<ShardForgeSqlException>(() => tooLarge.ExecuteNonQueryAsync());
        Assert.That(error?.SqlState, Is.EqualTo(row[2].Trim('`')));
    }

    /// <summary>Repeats an item, with its number in place of <c>#</c>.</summary>
    private static string List(int count, string item) => string.Join(", ", Enumerable.Range(1, count)
        .Select(number => item.Replace("#", number.ToString(CultureInfo.InvariantCulture), StringComparison.Ordinal)));
}
