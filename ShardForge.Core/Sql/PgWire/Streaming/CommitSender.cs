using System.Text;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Feed;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Session;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.PgWire.Streaming;

/// <summary>Sends the changes of a commit in an order in which a subscriber can apply them (R173).</summary>
/// <remarks>
/// What a journal lists is sent in the order of its statements. Of other rows only the net change is known. Their deletes come first, from
/// the referencing tables to the referenced ones, and then each table's other steps, the other way round. A large commit is not held in
/// memory. It is read once for each step that it needs.
/// </remarks>
internal sealed class CommitSender(SqlSession session, SlotStream stream, OutputOptions options, CancellationToken cancellationToken)
{
    private const int CountedMax = 65_536;

    private static readonly byte[] s_onlyKey = RowEncoding.Encode(transaction: 0, [], [], []);

    private readonly StoreClient _client = session.Engine.Client;
    private CatalogImage? _catalog;
    private Timestamp _at;

    public async ValueTask SendAsync(PublishedCommit commit)
    {
        _at = commit.Commit.At;
        stream.Output.Open(_at, await CountAsync(commit).ConfigureAwait(false));
        Use(commit.Now.Catalog);
        if (commit is { BeforeTruncate: not null, Commit.Journal: not null })
            await SendJournalAsync(commit, isBeforeTruncate: true).ConfigureAwait(false);
        if (commit.Truncated.Length > 0)
            stream.Output.WriteTruncate(commit.Truncated, commit.RestartsIdentity ? TruncateOptions.RestartIdentity : TruncateOptions.None);
        if (commit.Changes.Count > 0)
            await SendNetAsync(commit.Changes).ConfigureAwait(false);
        if (commit.Commit.Journal is not null)
            await SendJournalAsync(commit, isBeforeTruncate: false).ConfigureAwait(false);
    }

    /// <summary>Returns a bound of the number of changes. A large commit is counted only if that can show that they have room.</summary>
    private async ValueTask<long> CountAsync(PublishedCommit commit)
    {
        long room = stream.Output.Positions.RoomBefore(_at), count = 1 + (commit.Commit.Journal?.Held?.Length ?? 0);
        if (room >= ReplicationSlot.Reach - 1)
            return room;
        if (commit.MayEmptyPartition)
            return long.MaxValue;

        // A net update may become a delete and an insert.
        IAsyncEnumerable<int>? unknown = commit.Commit.Journal is { Held: null } journal
            ? journal.ReadAsync(cancellationToken).Select(static some => some.Length) : null;
        foreach (PublishedChanges part in commit.Changes)
        {
            count += 2 * (part.Held?.Length ?? 0);
            if (part.Held is null)
                unknown = (unknown ?? AsyncEnumerable.Empty<int>()).Concat(part.Read!().Select(static some => 2 * some.Length));
        }

        // The result must not depend on whether this stream holds the commit in memory.
        long limit = Math.Min(room, CountedMax);
        if (unknown is null || count > limit)
            return count > limit ? long.MaxValue : count;
        await foreach (int more in unknown.ConfigureAwait(false))
        {
            if ((count += more) > limit)
                return long.MaxValue;
        }

        return count;
    }

    /// <summary>Chooses the catalog with which values are formatted.</summary>
    private void Use(CatalogImage catalog)
    {
        if (catalog != _catalog)
            stream.Output.Context = session.CreateContext(_catalog = catalog);
    }

    private async ValueTask SendJournalAsync(PublishedCommit commit, bool isBeforeTruncate)
    {
        CommitJournal journal = commit.Commit.Journal!;
        JournalTables tables = new(commit.Before, name => options.Publications.Contains(name));
        await foreach (JournalRecord[] some in journal.ReadAsync(cancellationToken).ConfigureAwait(false))
        {
            foreach (JournalRecord record in some)
            {
                if (record is { IsOfRow: true, Catalog: JournalCatalog.Final })
                {
                    Use(commit.Now.Catalog);
                    if (commit.Find(record.Key, isBeforeTruncate) is { } table)
                        await SendAsync(journal, table, record).ConfigureAwait(false);
                }
                else if (!isBeforeTruncate)
                {
                    await SendAsync(commit, tables, record).ConfigureAwait(false);
                }

                if (stream.IsFull)
                    await stream.FlushAsync().ConfigureAwait(false);
            }
        }
    }

    private ValueTask SendAsync(PublishedCommit commit, JournalTables tables, JournalRecord record)
    {
        switch (record.Action)
        {
            case JournalAction.Catalog:
                tables.Add(record);
                return default;
            case JournalAction.Membership:
                tables.AddMembership(record);
                return default;
            case JournalAction.Message:
                if (options.SendsMessages)
                    stream.Output.WriteMessage(record.OldKey, Encoding.UTF8.GetString(record.Key), record.New);
                return default;
            case JournalAction.Truncate:
                return SendTruncateAsync(tables, record);
            default:
                Use(tables.CatalogOf(record));
                return tables.Find(record) is { } table && !commit.IsReplaced(table)
                    ? SendAsync(commit.Commit.Journal!, table, record) : default;
        }
    }

    // A partition that is sent as its root cannot be truncated alone, so its rows are deleted. The transaction has not written to their
    // storage since, and so has committed them there as they were at the truncate.
    private async ValueTask SendTruncateAsync(JournalTables tables, JournalRecord record)
    {
        (JournaledTruncate truncate, CatalogImage catalog) = (JournaledTruncate.Of(record), tables.CatalogOf(record));
        Use(catalog);
        List<PublishedRelation> whole = [];
        List<PublishedTable> partitions = [];
        foreach (IGrouping<long, PublishedTable> leaves in tables.FindTruncated(record, truncate)
            .GroupBy(static table => table.Relation.Table.Id))
        {
            if (catalog.TreeOf(catalog.GetTable(leaves.Key)).Count(static table => !table.IsPartitioned) == leaves.Count())
                whole.Add(leaves.First().Relation);
            else
                partitions.AddRange(leaves);
        }

        foreach (PublishedTable table in partitions)
        {
            await foreach ((byte[] key, byte[] value) in _client
                .ScanAsync(table.Rows, new ScanOptions { AtTimestamp = _at }, cancellationToken).ConfigureAwait(false))
            {
                stream.Output.WriteDelete(
                    table, await ReaderAt(_at).ReadAsync(table.Table, key, value, table.IsIdentity).ConfigureAwait(false));
                if (stream.IsFull)
                    await stream.FlushAsync().ConfigureAwait(false);
            }
        }

        if (whole.Count > 0)
            stream.Output.WriteTruncate([.. whole], truncate.Options);
    }

    private async ValueTask SendAsync(CommitJournal journal, PublishedTable table, JournalRecord record)
    {
        PublishedActions action = record.Action switch
        {
            JournalAction.Insert => PublishedActions.Insert,
            JournalAction.Update => PublishedActions.Update,
            _ => PublishedActions.Delete,
        };
        if ((table.Actions & action) == PublishedActions.None)
            return;
        byte[]? value = action == PublishedActions.Delete ? null
            : record.New ?? await journal.ReadStoredAsync(record.Key, cancellationToken).ConfigureAwait(false);
        SqlValue[]? row = value is null ? null : table.Table.Storage.Read(record.Key, value);
        if (action == PublishedActions.Insert)
            stream.Output.WriteInsert(table, row!);
        else if (row is null)
            stream.Output.WriteDelete(table, await ReadOldAsync(table, record).ConfigureAwait(false));
        else if (table.IsFoundByKey && record.OldKey is null)
            stream.Output.WriteUpdate(table, old: null, row);
        else
            WriteUpdate(table, await ReadOldAsync(table, record).ConfigureAwait(false), row);
    }

    // A record lacks an old row that is needed only if it is of version 0.6, and its transaction has changed the replica identity since.
    private async ValueTask<SqlValue[]> ReadOldAsync(PublishedTable table, JournalRecord record)
    {
        byte[] key = record.OldKey ?? record.Key;
        byte[]? old = record.Old ?? (table.IsFoundByKey ? null
            : (await RowFeed.SnapshotAt(_client, _at.Previous).GetManyAsync([key], cancellationToken).ConfigureAwait(false))[0]);
        return await ReaderAt(_at.Previous).ReadAsync(table.Table, key, old ?? s_onlyKey, table.IsIdentity).ConfigureAwait(false);
    }

    private async ValueTask SendNetAsync(List<PublishedChanges> parts)
    {
        parts.Sort(static (left, right) => left.Table.Rank.CompareTo(right.Table.Rank));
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
            part.HeldSteps ??= await ApplyOrder.FindAsync(_client, part, held, _at, cancellationToken).ConfigureAwait(false);
            found = await SendAsync(part, held, part.HeldSteps, wanted).ConfigureAwait(false);
        }
        else
        {
            await foreach (RowDelta[] some in part.Read!().ConfigureAwait(false))
            {
                ApplySteps[] steps = await ApplyOrder.FindAsync(_client, part, some, _at, cancellationToken).ConfigureAwait(false);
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
        WriteUpdate(table, old, row);
    }

    private void WriteUpdate(PublishedTable table, SqlValue[] old, SqlValue[] row)
    {
        bool needsOld = table.Relation.Identified.IsFull
            || table.Ordinals.Any(ordinal => table.IsIdentity(ordinal)
                && (UnreadValue.Is(row[ordinal]) || !ApplyOrder.AreSame(table.Table.Columns[ordinal].Type, old[ordinal], row[ordinal])));
        stream.Output.WriteUpdate(table, needsOld ? old : null, row);
    }

    private ValueTask<SqlValue[]> ReadNewAsync(PublishedTable table, RowDelta change, Func<int, bool>? isWanted) =>
        ReaderAt(_at).ReadAsync(table.Table, change.Key, change.New!, isWanted);

    // In the same storage, the new definition reads the old row too, and gives it the defaults of columns that were added.
    private ValueTask<SqlValue[]> ReadOldAsync(PublishedChanges part, RowDelta change) => ReaderAt(_at.Previous).ReadAsync(
        part.Before.StorageId == part.Table.Table.StorageId ? part.Table.Table : part.Before,
            change.OldKey, change.Old!, part.Table.IsIdentity);

    private LargeValueReader ReaderAt(Timestamp at) => new(RowFeed.SnapshotAt(_client, at), cancellationToken);
}
