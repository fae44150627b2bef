using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Feed;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.PgWire.Streaming;

/// <summary>Sends the changes of a commit in an order in which a subscriber can apply them (R173).</summary>
/// <remarks>
/// The deletes come first, from the referencing tables to the referenced ones, and then each table's other steps, the other way round.
/// A large commit is not held in memory. It is read once for each step that it needs.
/// </remarks>
internal sealed class CommitSender(StoreClient client, SlotStream stream, CancellationToken cancellationToken)
{
    private Timestamp _at;

    public async ValueTask SendAsync(CommitContents contents, Timestamp at)
    {
        _at = at;
        List<PublishedChanges> parts = contents.Changes;
        parts.Sort(static (left, right) => left.Table.Rank.CompareTo(right.Table.Rank));
        if (contents.Truncated.Length > 0)
            stream.Output.WriteTruncate(contents.Truncated, contents.RestartsIdentity);
        for (int i = parts.Count - 1; i >= 0; i--)
        {
            if ((parts[i].Steps & ApplySteps.Delete) != ApplySteps.None)
                await PassAsync(parts[i], NeedsOnePass(parts[i]) ? ApplySteps.All : ApplySteps.Delete).ConfigureAwait(false);
        }

        foreach (PublishedChanges part in parts)
        {
            for (ApplySteps step = ApplySteps.Update; step <= ApplySteps.Insert; step = (ApplySteps)((int)step << 1))
            {
                if ((part.Steps & step) != ApplySteps.None)
                    await PassAsync(part, step).ConfigureAwait(false);
            }
        }
    }

    private static bool NeedsOnePass(PublishedChanges part) =>
        part is { Held: null, Table: { Constraints: [], Table: { Parent: 0, ForeignKeys: [] } } };

    private async ValueTask PassAsync(PublishedChanges part, ApplySteps wanted)
    {
        ApplySteps found = ApplySteps.None;
        if (part.Held is { } held)
        {
            part.HeldSteps ??= await ApplyOrder.FindAsync(client, part, held, _at, cancellationToken).ConfigureAwait(false);
            found = await SendAsync(part, held, part.HeldSteps, wanted).ConfigureAwait(false);
        }
        else
        {
            await foreach (RowDelta[] some in part.Read!().ConfigureAwait(false))
            {
                ApplySteps[] steps = await ApplyOrder.FindAsync(client, part, some, _at, cancellationToken).ConfigureAwait(false);
                found |= await SendAsync(part, some, steps, wanted).ConfigureAwait(false);
            }
        }

        part.Steps &= found & ~wanted;
    }

    /// <returns>All steps that the changes need.</returns>
    private async ValueTask<ApplySteps> SendAsync(PublishedChanges part, RowDelta[] changes, ApplySteps[] steps, ApplySteps wanted)
    {
        (PublishedTable table, ApplySteps found) = (part.Table, ApplySteps.None);
        for (int i = 0; i < changes.Length; i++)
        {
            found |= steps[i];
            switch (steps[i] & wanted)
            {
                case ApplySteps.None:
                    continue;
                case ApplySteps.Insert:
                    stream.Output.WriteInsert(table, await ReadNewAsync(table, changes[i], isWanted: null).ConfigureAwait(false));
                    break;
                case ApplySteps.Delete:
                    stream.Output.WriteDelete(table, await ReadOldAsync(part, changes[i]).ConfigureAwait(false));
                    break;
                case var _ when table.IsFoundByKey && !RowEncoding.HasLargeValues(changes[i].New):
                    stream.Output.WriteUpdate(table, old: null, table.Table.Storage.Read(changes[i].Key, changes[i].New));
                    break;
                default:
                    await SendUpdateAsync(part, changes[i]).ConfigureAwait(false);
                    break;
            }

            if (stream.IsFull)
                await stream.FlushAsync().ConfigureAwait(false);
        }

        return found;
    }

    // As in PostgreSQL, a large value that an update has kept is not sent again, and the old key is sent only if it has changed.
    private async ValueTask SendUpdateAsync(PublishedChanges part, RowDelta change)
    {
        PublishedTable table = part.Table;
        LargeValue[] changed = [.. RowEncoding.LargeValuesOf(change.New).Except(RowEncoding.LargeValuesOf(change.Old))];
        IReadOnlyList<Column> columns = table.Table.Columns;
        SqlValue[] old = await ReadOldAsync(part, change).ConfigureAwait(false);
        SqlValue[] row = await ReadNewAsync(table, change,
            ordinal => table.IsIdentity(ordinal) || Array.Exists(changed, each => each.ColumnId == columns[ordinal].Id))
                .ConfigureAwait(false);
        bool needsOld = table.Relation.Identified.IsFull
            || table.Ordinals.Any(ordinal => table.IsIdentity(ordinal)
                && !ApplyOrder.AreSame(columns[ordinal].Type, old[ordinal], row[ordinal]));
        stream.Output.WriteUpdate(table, needsOld ? old : null, row);
    }

    private ValueTask<SqlValue[]> ReadNewAsync(PublishedTable table, RowDelta change, Func<int, bool>? isWanted) =>
        ReaderAt(_at).ReadAsync(table.Table, change.Key, change.New!, isWanted);

    // In the same storage, the new definition reads the old row too, and gives it the defaults of columns that were added.
    private ValueTask<SqlValue[]> ReadOldAsync(PublishedChanges part, RowDelta change) => ReaderAt(_at.Previous).ReadAsync(
        part.Before.StorageId == part.Table.Table.StorageId ? part.Table.Table : part.Before,
            change.OldKey, change.Old!, part.Table.IsIdentity);

    private LargeValueReader ReaderAt(Timestamp at) => new(RowFeed.SnapshotAt(client, at), cancellationToken);
}
