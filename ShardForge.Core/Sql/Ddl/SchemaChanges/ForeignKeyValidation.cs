using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor.Changes.ForeignKeys;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.SchemaChanges;

/// <summary>Validates existing rows against a new foreign key, while both tables are being written.</summary>
/// <remarks>
/// Each version of a referencing row is checked at the snapshot at which it is read. Referenced keys that are deleted later are collected,
/// and at the end the check looks for rows that still reference them.
/// </remarks>
internal sealed class ForeignKeyValidation(ForeignKeyLink link, EvaluationContext evaluation, CancellationToken cancellationToken)
{
    private const int RowsAtOnce = 1_024, GoneMax = 10_000;

    // After a commit of this many parents, all children are checked again.
    private const int ChangedKeysMax = 100_000;

    // The referenced keys that were deleted or changed. Null if there were too many, in which case all rows are checked again.
    private List<SqlValue[]>? _gone = [];

    public Table Target => link.Target;

    /// <summary>The change feed of the referenced table, or null if no other transaction can write it.</summary>
    public ChangedRows? Changes { get; set; }

    public async ValueTask CheckAsync(IEnumerable<SqlValue[]> rows, RowSnapshot snapshot)
    {
        Dictionary<byte[], SqlValue[]> wanted = new(ByteOrder.Instance);
        List<ReadOnlyMemory<byte>> keys = [];
        foreach (SqlValue[] row in rows)
        {
            if (link.IsMixed(row))
                throw link.Mixed();
            if (link.ToTarget(row, evaluation) is { } target && link.EntryKeyOf(target) is var key && wanted.TryAdd(key, row))
                keys.Add(key);
        }

        int missing = Array.IndexOf(await snapshot.GetManyAsync(keys, cancellationToken).ConfigureAwait(false), null);
        if (missing >= 0)
            throw link.Missing(wanted[keys[missing].ToArray()], evaluation);
    }

    /// <summary>
    /// Collects the referenced keys that were removed up to a snapshot. Called after each step that checked referencing rows.
    /// </summary>
    public async ValueTask FollowAsync(RowSnapshot snapshot)
    {
        while (Changes?.Position < snapshot.At && _gone is not null)
        {
            RowSnapshot before = snapshot with { At = Changes.Position };
            byte[][] keys = await (await Changes.NextAsync(snapshot.At, cancellationToken).ConfigureAwait(false)).Take(ChangedKeysMax)
                .ToArrayAsync(cancellationToken).ConfigureAwait(false);
            List<SqlValue[]> olds = await DecodeAsync(Target, await before.FindAsync(keys, cancellationToken).ConfigureAwait(false), before)
                .ConfigureAwait(false);
            byte[]?[] now = await snapshot
                .GetManyAsync(olds.ConvertAll(row => (ReadOnlyMemory<byte>)link.EntryKeyOf(row)), cancellationToken).ConfigureAwait(false);
            _gone.AddRange(olds.Where((_, i) => now[i] is null).Select(link.ValuesOf).OfType<SqlValue[]>());
            if (keys.Length == ChangedKeysMax || _gone.Count > (link.ChildIndex is null ? 0 : GoneMax))
                _gone = null;
        }
    }

    /// <summary>
    /// Checks that no row references a removed key. <paramref name="snapshot"/> must include the complete index on the referencing columns.
    /// </summary>
    public async ValueTask CompleteAsync(RowSnapshot snapshot)
    {
        TableStorage storage = link.Table.Storage;
        foreach (PlacedRange range in _gone?.Select(link.RangeOf) ?? [RowSnapshot.RowsOf(link.Table)])
        {
            await foreach (KeyValuePair<byte[], byte[]>[] entries in snapshot.ScanAsync(range, cancellationToken).Chunk(RowsAtOnce)
                .ConfigureAwait(false))
            {
                IEnumerable<KeyValuePair<byte[], byte[]>> rows = _gone is null || link.ChildIndex!.IsPrimary ? entries : await snapshot
                    .FindAsync(Array.ConvertAll(entries, entry => storage.RowKeyOf(link.ChildIndex, entry.Key, entry.Value)),
                        cancellationToken)
                    .ConfigureAwait(false);
                await CheckAsync(await DecodeAsync(link.Table, rows, snapshot).ConfigureAwait(false), snapshot).ConfigureAwait(false);
            }
        }
    }

    private ValueTask<List<SqlValue[]>> DecodeAsync(Table table, IEnumerable<KeyValuePair<byte[], byte[]>> rows, RowSnapshot snapshot) =>
        rows.ToAsyncEnumerable().Select((row, token) => new LargeValueReader(snapshot, token)
            .ReadAsync(table, row.Key, row.Value, table.Storage.LargeValues.IsKey)).ToListAsync(cancellationToken);
}
