using System.Buffers.Binary;
using ShardForge.Replication.Protocol;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Sequences;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Types;
using ShardForge.Storage;
using ShardForge.Transactions.Staging;

namespace ShardForge.Sql.Ddl.SchemaChanges;

/// <summary>Copies a database into a new one, as of one snapshot, within the transaction of CREATE DATABASE. Used once.</summary>
/// <remarks>
/// Catalog rows are copied without being understood, so all objects keep their ids, as they keep their OIDs in PostgreSQL. Only the
/// storage and home of tables and the states of sequences are replaced. A small table is written in the transaction. A large one is written
/// in bulk under a claim, so that it is deleted if the transaction never commits.
/// </remarks>
internal sealed class TemplateCopy(DdlContext context, CatalogImage template, Timestamp snapshot)
{
    private const int SmallTableBytesMax = 64 * 1024, SmallTablesBytesMax = 2 * 1024 * 1024, BulkBytes = 1024 * 1024, ReadsAtOnce = 32;

    private readonly TransactionStore _store = context.Store;
    private readonly CancellationToken _cancellation = context.Cancellation;

    public async ValueTask RunAsync(DatabaseId target, SlotRange home, bool isByParent)
    {
        (Table[] tables, Sequence[] sequences) = ([.. template.Tables], [.. template.Sequences]);
        Queue<long> ids = await context.Schema.Service.Ids.TakeForTablesAsync(tables.Length + sequences.Length, _cancellation)
            .ConfigureAwait(false);
        SlotRange colocated = home != SlotRange.All ? home : context.Homes.ForDatabase(context.Catalog, target, colocation: true);
        Dictionary<long, Table> copies = tables.ToDictionary(static table => table.Id, table => table with
        {
            StorageId = ids.Dequeue(),
            Epoch = null,
            IsByParent = table.IsByParent && isByParent,
            Home = table.Colocation switch { null => home, true => colocated, false => SlotRange.All },
        });
        Dictionary<long, long> moved =
            sequences.ToDictionary(static each => each.StateId, _ => SequenceState.IdOf(ids.Dequeue(), Homes.SystemSlotOf(home)));
        Dictionary<byte[], byte[]?> changed = copies.Values.Select(static table => CatalogRows.Of(table).First())
            .Concat(sequences.Select(each => CatalogRows.Of(each with { StateId = moved[each.StateId] })))
            .ToDictionary(static row => row.Key, static row => row.Value, ByteOrder.Instance);

        // Nobody else knows the new keys, so they need no validation.
        foreach (SortedMapEntry row in DatabaseTables.OwnRowsOf(template))
        {
            _cancellation.ThrowIfCancellationRequested();
            _store.WriteDerived(DatabaseTables.Place(target, row.Key), changed.GetValueOrDefault(row.Key, row.Value));
        }

        await CopyRowsAsync(tables, copies).ConfigureAwait(false);

        // The states are read after the snapshot, so they are beyond every number in the rows.
        SequenceServer server = context.Schema.Session.Engine.Sequences.Server;
        foreach (Sequence[] some in sequences.Chunk(ReadsAtOnce))
        {
            SequenceState[] states =
                await Task.WhenAll(some.Select(each => server.ReadAsync(SequenceRule.Of(each), _cancellation).AsTask()))
                .ConfigureAwait(false);
            foreach ((Sequence sequence, SequenceState state) in some.Zip(states))
                _store.WriteDerived(SequenceState.KeyOf(moved[sequence.StateId]), (state with { Node = null }).Write());
        }
    }

    private async ValueTask CopyRowsAsync(Table[] tables, Dictionary<long, Table> copies)
    {
        long room = Math.Min(SmallTablesBytesMax, _store.Client.Context.Limits.TransactionBytesMax / 4);
        foreach (Table[] some in tables.Chunk(ReadsAtOnce))
        {
            List<StoredEntry>?[] small = await Task.WhenAll(some.Select(table => ReadSmallAsync(table, copies[table.Id])))
                .ConfigureAwait(false);
            foreach ((Table table, List<StoredEntry>? entries) in some.Zip(small))
            {
                byte[] prefix = copies[table.Id].Storage.TablePrefix;
                context.Schema.AddPrivate(prefix);
                if (entries?.Sum(SizeOf) is { } bytes && bytes <= room)
                {
                    room -= bytes;
                    entries.ForEach(entry => _store.WriteDerived(entry.Key, entry.Value));
                    continue;
                }

                await context.Schema.Job.ClaimAsync(prefix, _cancellation).ConfigureAwait(false);
                await BulkEntries.WriteAsync(_store.Client.Context, ReadLargeAsync(table, copies[table.Id]), deletes: false,
                    _cancellation)
                    .ConfigureAwait(false);
            }
        }
    }

    /// <returns>Null if the table is not small.</returns>
    private async Task<List<StoredEntry>?> ReadSmallAsync(Table table, Table copy)
    {
        List<StoredEntry> entries = [];
        long bytes = 0;
        await foreach (StoredEntry entry in ReadAsync(table, copy).ConfigureAwait(false))
        {
            if ((bytes += SizeOf(entry)) > SmallTableBytesMax)
                return null;
            entries.Add(entry);
        }

        return entries;
    }

    private async IAsyncEnumerable<WriteRun> ReadLargeAsync(Table table, Table copy)
    {
        EntryBuffer entries = new();
        await foreach (StoredEntry entry in ReadAsync(table, copy).ConfigureAwait(false))
        {
            entries.Add(entry.Key, entry.Value);
            if (entries.Bytes < BulkBytes)
                continue;
            yield return entries.Run;
            entries = new EntryBuffer();
        }

        yield return entries.Run;
    }

    /// <summary>Reads a table's rows, chunks and index entries under their new keys. What a dropped index has left is skipped.</summary>
    private async IAsyncEnumerable<StoredEntry> ReadAsync(Table table, Table copy)
    {
        (byte[] from, byte[] to) = (table.Storage.TablePrefix, copy.Storage.TablePrefix);
        Dictionary<long, TableIndex> indexes = copy.Indexes.ToDictionary(static index => index.StorageId);
        await foreach ((byte[] key, byte[] value) in new RowSnapshot(_store.Reads, snapshot, OwnWrites.None)
            .ScanAsync(RowSnapshot.RangeOf(table, from), _cancellation).ConfigureAwait(false))
        {
            ReadOnlySpan<byte> rest = key.AsSpan(NamespaceKey.HeadBytes + from.Length), index = rest;
            if (!indexes.TryGetValue(KeyEncoding.ReadInteger(ref index), out TableIndex? owner) && !table.Storage.LargeValues.IsChunk(key))
                continue;
            byte[] moved = [.. key.AsSpan(0, NamespaceKey.HeadBytes), .. to, .. rest];
            Slot slot = copy.Home == table.Home ? NamespaceKey.SlotOf(key)
                : owner is null ? NamespaceKey.SlotOf(copy.Storage.LargeValues.RowKeyOf(moved))
                : copy.Storage.LayoutOf(owner).SlotOfEntry(moved);
            BinaryPrimitives.WriteUInt16BigEndian(moved.AsSpan(^NamespaceKey.SlotBytes), slot.Value);
            yield return new StoredEntry(moved, value);
        }
    }

    private static long SizeOf(StoredEntry entry) => entry.Key.Length + entry.Value!.Length;
}
