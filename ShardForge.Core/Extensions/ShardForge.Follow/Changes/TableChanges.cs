using ShardForge.Follow.Connections;
using ShardForge.Follow.Schemas;

namespace ShardForge.Follow.Changes;

/// <summary>The net effect of a batch on one table. It is written with a few statements, whose parameters are arrays of text.</summary>
internal abstract class TableChanges(FollowedTable table)
{
    protected FollowedTable Table => table;

    /// <summary>The target's columns in the order of the carried rows.</summary>
    protected Column[] Columns { get; } = Array.ConvertAll(table.Source.Carried, column => table.Target.Find(column.Name)!);

    protected int[] All { get; } = [.. Enumerable.Range(0, table.Source.Carried.Length)];

    public static TableChanges Of(FollowedTable table) => table.Source.Key.Length > 0 ? new KeyedChanges(table) : new KeylessChanges(table);

    public abstract void Add(string?[]? old, string?[]? row);

    public async Task WriteAsync(Link target)
    {
        try
        {
            await target.UseSettingsAsync(table.Target.Settings);
            await WriteRowsAsync(target);
        }
        catch (ServerException refusal) when (!refusal.IsTransient)
        {
            throw Diverged(refusal.Reason, refusal);
        }
    }

    protected abstract Task WriteRowsAsync(Link target);

    /// <summary>Returns a text that is equal for rows with the same values at some positions. No value contains the character 0.</summary>
    protected static string Identify(string?[] row, int[] positions) => positions.Length == 1 && row[positions[0]] is { } value
        ? value : string.Join('\0', positions.Select(at => row[at] is { } text ? $"={text}" : "")) + '\0';

    protected static object[] Arrays(List<string?[]> rows, int[] positions) =>
        [.. positions.Select(at => rows.Select(row => row[at]).ToArray())];

    /// <summary>Returns the FROM item <c>s</c> for the result of <see cref="Arrays"/>, which names position 3 <c>c3</c>.</summary>
    protected static string Unnest(int[] positions) =>
        $"unnest({string.Join(", ", positions.Select(static (_, at) => $"${at + 1}"))}) s ({List(positions, static at => $"c{at}")})";

    protected static string List(int[] positions, Func<int, string> item) => string.Join(", ", positions.Select(item));

    protected string Value(int at) => $"s.c{at}::{Columns[at].Type}";

    protected async Task InsertAsync(Link target, List<string?[]> rows, string onConflict = "")
    {
        if (rows.Count == 0)
            return;
        await (All.Length == 0 ? target.ExecuteAsync($"insert into {table.Target.Sql} select from generate_series(1, {rows.Count})")
            : target.ExecuteAsync($"insert into {table.Target.Sql} ({List(All, at => Columns[at].Sql)}) overriding system value "
                + $"select {List(All, Value)} from {Unnest(All)} {onConflict}", Arrays(rows, All)));
    }

    protected DivergenceException Diverged(string reason, Exception? inner = null) => new(table, reason, inner);
}

/// <summary>The target's rows or constraints do not admit a table's changes.</summary>
internal sealed class DivergenceException(FollowedTable table, string reason, Exception? inner) : FollowException(
    $"The target cannot apply the changes of {table.Source.Name}: {reason}. Mend its schema, or pass --recopy {table.Source.Name}.", inner)
{
    public FollowedTable Table => table;
}

/// <summary>The changes of a table without a key, which is a multiset: an update removes one copy of a row, and adds another row.</summary>
internal sealed class KeylessChanges(FollowedTable table) : TableChanges(table)
{
    private readonly List<string?[]> _removed = [], _added = [];

    public override void Add(string?[]? old, string?[]? row)
    {
        if (old is not null)
            _removed.Add(old);
        if (row is not null)
            _added.Add(row);
    }

    protected override async Task WriteRowsAsync(Link target)
    {
        if (_removed.Count == 0)
        {
            await InsertAsync(target, _added);
            return;
        }

        (string?[] Row, int Count)[] net = [.. _removed.Select(static row => (Row: row, Count: -1))
            .Concat(_added.Select(static row => (Row: row, Count: 1))).GroupBy(change => Identify(change.Row, All))
            .Select(static same => (same.First().Row, same.Sum(static change => change.Count)))];
        List<string?[]> removed =
            [.. net.Where(static row => row.Count < 0).Select(static row => (string?[])[.. row.Row, $"{-row.Count}"])];
        if (removed.Count > 0)
        {
            // Rows are compared as text, because json has no equality, and 1.0 = 1.00. One scan serves the whole batch.
            int[] positions = [.. All, All.Length];
            await target.ExecuteAsync($"""
                delete from {Table.Target.Only} where (tableoid, ctid) in (
                  select part, place from (
                    select t.tableoid part, t.ctid place, s.copies, row_number() over (partition by s.whole) nth
                    from {Table.Target.Only} t
                    join (select row({List(All, Value)})::text whole, c{All.Length}::int copies from {Unnest(positions)}) s
                      on row({List(All, at => $"t.{Columns[at].Sql}")})::text = s.whole) found
                  where nth <= copies)
                """, Arrays(removed, positions));
        }

        await InsertAsync(target, [.. net.SelectMany(static row => Enumerable.Repeat(row.Row, Math.Max(0, row.Count)))]);
    }
}
