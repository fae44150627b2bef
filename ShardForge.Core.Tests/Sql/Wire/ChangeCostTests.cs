using System.Net;
using Npgsql;
using Npgsql.Replication;
using Npgsql.Replication.PgOutput;
using Npgsql.Replication.PgOutput.Messages;
using ShardForge.Backup;
using ShardForge.Node;
using ShardForge.Sql;
using ShardForge.Storage;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Sql.Wire;

/// <summary>Counts the bytes that a node reads from its files to follow changes of a table that is much larger than its cache.</summary>
[Category("Slow")]
internal sealed class ChangeCostTests
{
    private const int Rows = 16_000, RowBytes = 1_000;
    private const double TableBytes = Rows * RowBytes;

    private readonly Random _random = new(1);
    private ShardForgeCluster _db = null!;
    private NpgsqlConnection _sql = null!;
    private long _bytesRead;

    [SetUp]
    public async Task LoadAsync()
    {
        FaultyFileSystem files = new()
        {
            BeforeOperation = operation => Interlocked.Add(ref _bytesRead, operation.Kind == FileOperationKind.Read ? operation.Bytes : 0),
        };
        _db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig
        {
            DataDirectory = Path.GetFullPath("/changes"),
            ShardCount = 1,
            LocalAdministration = false,
            OperationTimeout = HealthWaits.Patience,
            ScrubBytesPerSecond = null,
            StorageResources = new StorageResourceOptions { BlockCacheBytes = 1 << 20 },
            Postgres = new PostgresListenerOptions { EndPoint = new IPEndPoint(IPAddress.Loopback, 0), TrustLocal = true },
        }, new NodeEnvironment { FileSystem = files, DiskReserveBytes = 0 }, CancellationToken.None);
        _sql = await _db.ConnectAsync();
        await _sql.AskAsync("create table t (id int primary key, body bytea) with (autovacuum_enabled = false)");
        for (int first = 0; first < Rows; first += 1_000)
            await WriteAsync("insert into t select * from unnest($1, $2)", [.. Enumerable.Range(first, 1_000)]);
        await _sql.AskAsync("create publication p for table t");
        await _db.Admin.CompactAsync();
    }

    [TearDown]
    public async Task CloseAsync()
    {
        await _sql.DisposeAsync();
        await _db.DisposeAsync();
    }

    [TestCase(1, 1, 0.01)]
    [TestCase(Rows / 10, 1, 0.48)]
    [TestCase(Rows / 10, 20, 0.48)]
    public async Task A_slot_reads_in_proportion_to_its_backlog(int updates, int rowsPerCommit, double shareMax)
    {
        await _sql.AskAsync("select lsn from pg_create_logical_replication_slot('s', 'pgoutput')");
        await UpdateAsync(updates, rowsPerCommit);
        await FlushAsync();
        await AssertReadsLessAsync(shareMax, () => StreamAsync(updates), "in new files");
        await _db.Admin.CompactAsync();
        await AssertReadsLessAsync(shareMax, () => StreamAsync(updates), "mixed into the old files");
    }

    [Test]
    public async Task A_backlog_is_decoded_with_the_replica_identity_of_its_time()
    {
        await _sql.AskAsync("select lsn from pg_create_logical_replication_slot('s', 'pgoutput')");
        await _sql.AskAsync("update t set body = 'a' where id = 1");
        await _sql.AskAsync("alter table t replica identity full");
        await _sql.AskAsync("update t set body = 'b' where id = 2");
        await FlushAsync();
        Assert.That(await StreamAsync(2), Is.EqualTo(new[] { 0, RowBytes }));
    }

    [Test]
    public async Task An_incremental_backup_reads_only_what_has_changed()
    {
        using TempFolder folder = new();
        FolderObjectStore store = new(folder);
        BackupOptions options = new() { Chain = "nightly" };
        await _db.BackupAsync(store, options);
        await UpdateAsync(updates: 1, rowsPerCommit: 1);
        await _db.Admin.CompactAsync();
        await AssertReadsLessAsync(0.01, async () => Assert.That((await _db.BackupAsync(store, options)).IsFull, Is.False), "a backup");
    }

    private Task FlushAsync() => _db.Node.Replicas.Single().Engine.FlushAsync().AsTask();

    // The count includes the node's background jobs. Work that a compaction has run beside is repeated, since it reads the same each time.
    private async Task AssertReadsLessAsync(double shareMax, Func<Task> work, string what)
    {
        double share = double.MaxValue;
        for (int tries = 0; tries < 5 && share >= shareMax; tries++)
        {
            long before = Interlocked.Read(ref _bytesRead);
            await work();
            share = (Interlocked.Read(ref _bytesRead) - before) / TableBytes;
            TestContext.Out.WriteLine($"{what}: read {share:0.000} of the table");
        }

        Assert.That(share, Is.LessThan(shareMax), what);
    }

    private async Task UpdateAsync(int updates, int rowsPerCommit)
    {
        int[] ids = [.. Enumerable.Range(0, Rows)];
        _random.Shuffle(ids);
        foreach (int[] some in ids[..updates].Chunk(rowsPerCommit))
            await WriteAsync("insert into t select * from unnest($1, $2) on conflict (id) do update set body = excluded.body", some);
    }

    private async Task WriteAsync(string text, int[] ids)
    {
        byte[][] bodies = Array.ConvertAll(ids, static _ => new byte[RowBytes]);
        Array.ForEach(bodies, _random.NextBytes);
        await using NpgsqlCommand command = new(text, _sql) { Parameters = { new() { Value = ids }, new() { Value = bodies } } };
        await command.ExecuteNonQueryAsync();
    }

    /// <summary>Reads updates from the slot without confirming them. Returns the size of each old body that was sent, or 0.</summary>
    private async Task<List<int>> StreamAsync(int updates)
    {
        await using LogicalReplicationConnection replication =
            new(WireNode.ConnectionString((IPEndPoint)_db.PostgresEndPoint!).ConnectionString);
        await replication.Open();
        List<int> olds = [];
        await foreach (PgOutputReplicationMessage message in replication.StartReplication(
            new PgOutputReplicationSlot("s"), new PgOutputReplicationOptions("p", PgOutputProtocolVersion.V1, binary: true), default))
        {
            Assert.That(message, Is.Not.InstanceOf<InsertMessage>());
            if (message is UpdateMessage)
                olds.Add(message is FullUpdateMessage full ? await full.OldRow.Select(static each => each.Length).LastAsync() : 0);
            if (olds.Count == updates)
                break;
        }

        return olds;
    }
}
