using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Feed;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.PgWire.Streaming;

/// <summary>The steps in which the changes of a table are sent, in their order.</summary>
[Flags]
internal enum ApplySteps
{
    None = 0,
    Delete = 1,
    Update = 2,
    LateUpdate = 4,
    Insert = 8,
    All = 15,
}

/// <summary>Orders a commit's changes so that no unique value is ever in two rows of a subscriber (R173).</summary>
/// <remarks>
/// Only the rows before and after a commit are stored, and not the order of its statements. An update <i>takes</i> a value if another row
/// had it before the commit, and <i>gives</i> one if another row has it afterwards. The unique index tells both, so no row is remembered.
/// <code>
/// does not take        Update               row 1: default true → false
/// takes, gives none    LateUpdate           row 2: default false → true
/// takes and gives      Delete and Insert    rows 3 and 4 swap their names
/// </code>
/// Where the index cannot tell, as for an exclusion constraint, an update of its columns counts as doing both.
/// </remarks>
internal sealed class ApplyOrder(StoreClient client, PublishedChanges part, Timestamp at, CancellationToken cancellationToken)
{
    private readonly Table _table = part.Table.Table;

    public static ValueTask<ApplySteps[]> FindAsync(
        StoreClient client, PublishedChanges part, RowDelta[] changes, Timestamp at, CancellationToken cancellationToken)
    {
        ApplySteps[] steps = new ApplySteps[changes.Length];
        int updateCount = 0;
        for (int i = 0; i < steps.Length; i++)
        {
            (PublishedActions action, ApplySteps step) = changes[i].Old is null ? (PublishedActions.Insert, ApplySteps.Insert)
                : changes[i].New is null ? (PublishedActions.Delete, ApplySteps.Delete) : (PublishedActions.Update, ApplySteps.Update);
            steps[i] = (part.Actions & action) != PublishedActions.None ? step : ApplySteps.None;
            updateCount += steps[i] == ApplySteps.Update ? 1 : 0;
        }

        // One update alone fits between the deletes and the inserts.
        return part.Table.Constraints is [] || updateCount < (part.Held is null ? 1 : 2) ? new(steps)
            : new ApplyOrder(client, part, at, cancellationToken).OrderUpdatesAsync(changes, steps);
    }

    private async ValueTask<ApplySteps[]> OrderUpdatesAsync(RowDelta[] changes, ApplySteps[] steps)
    {
        (RowSnapshot before, RowSnapshot after) = (RowFeed.SnapshotAt(client, at.Previous), RowFeed.SnapshotAt(client, at));
        List<(int Change, byte[] Key)> wanted = [], left = [];
        HashSet<int> unknown = [];
        bool[] isIndexed = [.. _table.Columns.Select(column => Array.Exists(part.Table.Constraints, index => index.DependsOn(column)))];
        (TableIndex Index, int[] Ordinals, bool Tells)[] indexes = Array.ConvertAll(part.Table.Constraints,
            index => (index, Enumerable.Range(0, isIndexed.Length).Where(i => index.DependsOn(_table.Columns[i])).ToArray(), Tells(index)));
        Table ofOld = part.Before.StorageId == _table.StorageId ? _table : part.Before;
        for (int i = 0; i < changes.Length; i++)
        {
            if (steps[i] != ApplySteps.Update)
                continue;
            SqlValue[] old = await new LargeValueReader(before, cancellationToken)
                .ReadAsync(ofOld, changes[i].OldKey, changes[i].Old!, ordinal => isIndexed[ordinal]).ConfigureAwait(false);
            SqlValue[] row = await new LargeValueReader(after, cancellationToken)
                .ReadAsync(_table, changes[i].Key, changes[i].New!, ordinal => isIndexed[ordinal]).ConfigureAwait(false);
            foreach ((TableIndex index, int[] ordinals, bool tells) in indexes)
            {
                if (!tells && !Array.TrueForAll(ordinals, ordinal => AreSame(_table.Columns[ordinal].Type, old[ordinal], row[ordinal])))
                    unknown.Add(i);
                (byte[]? from, byte[]? to) =
                    tells ? (_table.Storage.EntryOf(index, old)?.Key, _table.Storage.EntryOf(index, row)?.Key) : default;
                if (from.AsSpan().SequenceEqual(to))
                    continue;
                if (to is not null)
                    wanted.Add((i, to));
                if (from is not null)
                    left.Add((i, from));
            }
        }

        if (part.Held is not null && !wanted.Concat(left).Select(static each => each.Change).Union(unknown).Skip(1).Any())
            return steps;
        HashSet<int> takers = await FindExistingAsync(before, wanted).ConfigureAwait(false);
        HashSet<int> givers = await FindExistingAsync(after, left.FindAll(each => takers.Contains(each.Change))).ConfigureAwait(false);
        foreach (int i in takers.Union(unknown))
            steps[i] = givers.Contains(i) || unknown.Contains(i) ? ApplySteps.Delete | ApplySteps.Insert : ApplySteps.LateUpdate;
        return steps;
    }

    /// <summary>Whether two values of a column have the same text. Not every type has an order.</summary>
    public static bool AreSame(SqlType type, SqlValue left, SqlValue right) => left.IsIdentical(right) || (!left.IsNull && !right.IsNull
        && type.Format.Format(left, EvaluationContext.Default) == type.Format.Format(right, EvaluationContext.Default));

    // The entries of an index that the commit has built say nothing about the time before it.
    private bool Tells(TableIndex index) => index.IsUnique && part.Before.StorageId == _table.StorageId
        && part.Before.Indexes.Any(old => old.StorageId == index.StorageId)
        && !_table.Storage.IsOutdated(index) && _table.Storage.LayoutOf(index).Refusal is null;

    private async ValueTask<HashSet<int>> FindExistingAsync(RowSnapshot snapshot, List<(int Change, byte[] Key)> entries)
    {
        byte[]?[] values = entries.Count == 0 ? [] : await snapshot
            .GetManyAsync(entries.ConvertAll(static each => (ReadOnlyMemory<byte>)each.Key), cancellationToken).ConfigureAwait(false);
        return [.. entries.Where((_, i) => values[i] is not null).Select(static each => each.Change)];
    }
}
