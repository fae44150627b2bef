using Npgsql;
using ShardForge.Follow.Connections;

namespace ShardForge.Follow.Changes;

/// <summary>The changes of a table with a key. Only the last version of each row is written.</summary>
/// <remarks>
/// Deleting all changed rows and inserting their last versions always works. Writing them in place is cheaper, and leaves large values
/// alone, but fails if rows have handed a unique value over: of <c>a = 'tmp', b = 'a', tmp = 'b'</c> only a swap is left. So that is
/// tried first. An insert replaces a row with the same key, which a migration may have written on both sides.
/// </remarks>
internal sealed class KeyedChanges(FollowedTable table) : TableChanges(table)
{
    private readonly Dictionary<string, Entry> _rows = [];
    private bool _hasMovedValues;

    private int[] Key => Table.Source.Key;

    private string KeysMatch => string.Join(" and ", Key.Select(at => $"t.{Columns[at].Sql} = {Value(at)}"));

    public override void Add(string?[]? old, string?[]? row)
    {
        string? from = old is null ? null : Identify(old, Key), to = row is null ? null : Identify(row, Key);
        string?[]? origin = null;
        if (row is not null && Array.Exists(row, IsUnchanged))
        {
            if (_rows.TryGetValue(from!, out Entry before) && !before.IsDeleted)
                Fill(row, before.Row);
            origin = Array.Exists(row, IsUnchanged) ? before.Origin ?? old : null;
            _hasMovedValues |= origin is not null && Identify(origin, Key) != to;
        }

        if (from is not null && from != to)
            _rows[from] = new Entry(old!, IsDeleted: true, Origin: null);
        if (to is not null)
            _rows[to] = new Entry(row!, IsDeleted: false, origin);
    }

    protected override async Task WriteRowsAsync(Link target)
    {
        if (!CanWriteInPlace())
        {
            await ReplaceAsync(target);
        }
        else if (Table.Target.Indexes.Count == 1)
        {
            await WriteInPlaceAsync(target);
        }
        else if (await target.TryAsync(() => WriteInPlaceAsync(target)) is { } refusal)
        {
            await (refusal.SqlState is PostgresErrorCodes.UniqueViolation or PostgresErrorCodes.ExclusionViolation
                ? ReplaceAsync(target) : throw refusal);
        }
    }

    private static bool IsUnchanged(string? value) => ReferenceEquals(value, Change.Unchanged);

    private static void Fill(string?[] row, string?[] from)
    {
        for (int at = 0; at < row.Length; at++)
            row[at] = IsUnchanged(row[at]) ? from[at] : row[at];
    }

    // ON CONFLICT needs an index on exactly the key, and refuses tables with rules. UPDATE cannot set a column that is always generated.
    private bool CanWriteInPlace() => !_hasMovedValues && !Table.Target.HasRules
        && !All.Except(Key).Any(at => Columns[at].IsAlwaysIdentity)
        && Table.Target.Indexes.Exists(index => index.Columns?.Order().SequenceEqual(Key.Select(at => Columns[at].Number).Order()) == true)
        && Table.Target.Indexes.TrueForAll(static index => !index.IsDeferrable);

    private async Task WriteInPlaceAsync(Link target)
    {
        await DeleteAsync(target, Rows(static entry => entry.IsDeleted));
        foreach (IGrouping<string, string?[]> alike in Rows(static entry => entry.Origin is not null)
            .GroupBy(static row => string.Concat(row.Select(static value => IsUnchanged(value) ? '-' : '+'))))
        {
            int[] sent = [.. All.Where(at => alike.Key[at] == '+')], changed = [.. sent.Except(Key)];
            List<string?[]> rows = [.. alike];
            if (changed.Length > 0 && rows.Count != await target.ExecuteAsync($"update {Table.Target.Only} t "
                + $"set {List(changed, at => $"{Columns[at].Sql} = {Value(at)}")} from {Unnest(sent)} where {KeysMatch}",
                Arrays(rows, sent)))
            {
                throw RowIsMissing();
            }
        }

        string others = List([.. All.Except(Key)], at => $"{Columns[at].Sql} = excluded.{Columns[at].Sql}");
        await InsertAsync(target, Rows(static entry => entry is { IsDeleted: false, Origin: null }),
            $"on conflict ({List(Key, at => Columns[at].Sql)}) do {(others.Length == 0 ? "nothing" : $"update set {others}")}");
    }

    private async Task ReplaceAsync(Link target)
    {
        Entry[] partial = [.. _rows.Values.Where(static entry => entry.Origin is not null)];
        if (partial.Length > 0)
        {
            Dictionary<string, string?[]> stored = (await target.QueryAsync(
                $"select {List(All, at => Key.Contains(at) ? $"s.c{at}" : $"t.{Columns[at].Sql}")} "
                + $"from {Unnest(Key)} join {Table.Target.Only} t on {KeysMatch}",
                Arrays([.. partial.Select(static entry => entry.Origin!)], Key))).ToDictionary(row => Identify(row, Key));
            foreach (Entry entry in partial)
                Fill(entry.Row, stored.GetValueOrDefault(Identify(entry.Origin!, Key)) ?? throw RowIsMissing());
        }

        await DeleteAsync(target, Rows(static _ => true));
        await InsertAsync(target, Rows(static entry => !entry.IsDeleted));
    }

    private Task DeleteAsync(Link target, List<string?[]> rows) => rows.Count == 0 ? Task.CompletedTask
        : target.ExecuteAsync($"delete from {Table.Target.Only} t using {Unnest(Key)} where {KeysMatch}", Arrays(rows, Key));

    private List<string?[]> Rows(Func<Entry, bool> filter) => [.. _rows.Values.Where(filter).Select(static entry => entry.Row)];

    private FollowException RowIsMissing() => Diverged("it lacks a row that the source has updated");

    /// <param name="Row">The last version, or a row with the key that is deleted.</param>
    /// <param name="IsDeleted">Whether the key has no row any more.</param>
    /// <param name="Origin">If the row has unchanged values, a row with the key under which the target stores them.</param>
    private readonly record struct Entry(string?[] Row, bool IsDeleted, string?[]? Origin);
}
