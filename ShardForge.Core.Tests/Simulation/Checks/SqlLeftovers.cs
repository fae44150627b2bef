using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.SchemaChanges;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Locks.Advisory;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Types;
using ShardForge.Transactions;
using ShardForge.Transactions.Staging;

namespace ShardForge.Tests.Simulation;

/// <summary>When all clients have ended, SQL leaves no lock, waiter or schema change behind, and no key without an owner.</summary>
internal static class SqlLeftovers
{
    private const long Dropped = 22, Claims = 25, DayAndMore = 26 * 3_600_000;
    private const byte EncodedZero = 0x80;

    public static async Task CheckAsync(ShardForgeCluster db, ISqlSession sql, bool sweeps)
    {
        StoreClient client = db.Node.Client;
        await World.UntilAsync("ended sessions have left nothing behind", async () =>
            await JobRows.ReadAllAsync(client, CancellationToken.None).AnyAsync() ? "a schema change is unfinished"
            : (await sql.QueryAsync("select l::text from pg_locks l where pid <> pg_backend_pid()")).FirstOrDefault()?[0]);

        // The last sweep of a dropped range is due after a day, and takes the note that has stood for its owner.
        if (sweeps)
        {
            DroppedRangeSweeper sweeper = db.Node.Sql.SchemaChanges.Dropped;
            await sweeper.SweepAllAsync(CancellationToken.None);
            Timestamp now = await client.TakeTimestampAsync(CancellationToken.None);
            await sweeper.SweepAsync(now.Milliseconds + DayAndMore, CancellationToken.None);
        }

        (CatalogImage catalog, List<KeyValuePair<byte[], byte[]>> stored) = await ReadAsync(db);
        byte[][] live = [.. db.Node.Sql.Catalogs.AllOf(catalog).SelectMany(PrefixesOf)];
        byte[][] dropped = ValuesOf(Dropped), owners = [.. live, .. dropped];

        // Advisory locks share the id of the claims' table, and have shorter keys.
        int lockBytes = AdvisoryRows.KeyOf(new(long.MaxValue, IsPair: true)).Length;
        if (stored.Find(each => TableOf(each.Key) == Claims && each.Key.Length > lockBytes).Value is { } claimed)
            Report.Fail($"No schema change is running, but the range {Convert.ToHexString(claimed)} is still claimed.");
        if (Array.Find(dropped, gone => Array.Exists(live, kept => kept.AsSpan().StartsWith(gone))) is { } doomed)
            Report.Fail($"The range {Convert.ToHexString(doomed)} is in a catalog, but is to be swept.");

        // The states of sequences are left out, because one whose creation is rolled back can leave its row behind.
        byte[]? owner = null;
        foreach ((byte[] key, _) in stored.Where(static each => TableOf(each.Key) is < 0 or >= Oids.FirstUserId))
        {
            if ((owner is null || !IsIn(key, owner)) && (owner = Array.Find(owners, each => IsIn(key, each))) is null)
                Report.Fail($"The key {Convert.ToHexString(key)} belongs to no table or index, and nothing will sweep it.");
        }

        byte[][] ValuesOf(long table) =>
            [.. stored.Where(each => TableOf(each.Key) == table && each.Value.Length > 0).Select(static each => each.Value)];
    }

    /// <summary>Reads the catalog and the keys of all tables in one snapshot.</summary>
    public static async Task<(CatalogImage Catalog, List<KeyValuePair<byte[], byte[]>> Stored)> ReadAsync(ShardForgeCluster db)
    {
        StoreClient client = db.Node.Client;
        ClientTransaction reading =
            await client.BeginTransactionAsync(new() { Timeout = World.RecoveryLimit, IsPatient = true }, CancellationToken.None);
        try
        {
            return (await db.Node.Sql.Catalogs.ReadAsync(new TransactionStore(reading, client), CancellationToken.None),
                await new RowSnapshot(client.Context.Reads, reading.Start, OwnWrites.None)
                    .ScanAsync(RowSnapshot.RangeOf([]), CancellationToken.None).ToListAsync());
        }
        finally
        {
            reading.Rollback();
        }
    }

    public static bool IsIn(byte[] key, byte[] prefix) => NamespaceKey.BytesOf(key).StartsWith(prefix);

    // A table's statistics are stored like an index with the id 0.
    private static IEnumerable<byte[]> PrefixesOf(CatalogImage catalog) => catalog.Tables.Where(static table => !table.IsSystemTable)
        .SelectMany(static table => table.Indexes.Select(index => IndexLayout.PrefixOf(table, index))
            .Append(table.Storage.LargeValues.Prefix).Append([.. table.Storage.TablePrefix, EncodedZero]))
        .Concat(catalog.Sequences.Select(static sequence => SequenceState.PrefixOf(sequence.StateId)));

    private static long TableOf(byte[] key)
    {
        ReadOnlySpan<byte> rest = NamespaceKey.BytesOf(key);
        return KeyEncoding.ReadInteger(ref rest);
    }
}
