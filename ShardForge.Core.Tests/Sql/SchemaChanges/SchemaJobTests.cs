using System.Buffers;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.SchemaChanges;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Tests.Sql.SchemaChanges;

/// <summary>The jobs, ids, feeds and sweeps below a schema change, each without a statement.</summary>
public sealed class SchemaJobTests
{
    private ShardForgeCluster _node = null!;

    private SchemaChangeService Service => _node.Changes();

    [SetUp]
    public async Task OpenAsync() => _node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });

    [TearDown]
    public async Task CloseAsync() => await _node.DisposeAsync();

    [Test]
    public async Task The_end_of_a_job_drops_all_its_ranges_and_none_of_another_job()
    {
        (SchemaJob ended, SchemaJob running) = (new(Service), new(Service));
        byte[][] ranges = await DrawAsync(3);
        foreach ((SchemaJob job, byte[] range) in new[] { ended, running, ended }.Zip(ranges))
            await job.ClaimAsync(range, default);
        await FillAsync(ranges);

        await ended.EndAsync();
        Assert.That(await JobsAsync(), Is.EqualTo([running.Id]));
        Assert.That(await Service.Client.ScanAsync(SystemTables.RangeOf(25, 25), new ScanOptions(), default).CountAsync(), Is.EqualTo(1));
        await Service.Dropped.SweepAllAsync(default);
        Assert.That(await CountAsync(ranges), Is.EqualTo([0, 1, 0]));
        await running.EndAsync();
        await _node.UntilSweptAsync();
    }

    [Test]
    public async Task R74_A_job_that_the_cluster_has_ended_neither_claims_nor_retries_nor_publishes()
    {
        SchemaJob job = new(Service);
        byte[][] ranges = await DrawAsync(2);
        await job.ClaimAsync(ranges[0], default);
        await job.CheckOwnAsync(default);
        await Service.EndJobAsync(job.Id);
        Assert.That(await Service.EndJobAsync(job.Id), Is.False);

        Assert.That((await Assert.ThrowsAsync<SqlException>(() => job.ClaimAsync(ranges[1], default).AsTask()))!.SqlState,
            Is.EqualTo("40001"));
        Assert.That((await Assert.ThrowsAsync<SqlException>(() => job.CheckOwnAsync(default).AsTask()))!.SqlState, Is.EqualTo("40001"));
        ClientTransaction transaction = await Service.Client.BeginTransactionAsync(new() { Timeout = SqlCalls.Limit }, default);
        job.Publish(transaction, ranges[0]);
        await Assert.ThatAsync(() => transaction.CommitAsync(default).AsTask(), Throws.TypeOf<TransactionConflictException>());
        Assert.That(await JobsAsync(), Is.Empty);
        await job.EndAsync();
    }

    [Category("Slow")]
    [Test]
    public async Task More_ranges_and_keys_than_one_sweep_takes_are_deleted_and_late_writes_follow_a_day_later()
    {
        byte[][] ranges = await DrawAsync(300);
        await FillAsync(ranges);
        await FillAsync([ranges[7]], keys: 4_100);
        await WriteAsync(ranges.Select(static range => (DroppedRangeSweeper.NoteOf(range), range)));
        await Service.Dropped.SweepAllAsync(default);
        Assert.That(await CountAsync(ranges), Is.All.Zero);

        await FillAsync(ranges);
        long nextWeek = (await Service.Client.TakeTimestampAsync(default)).Milliseconds + (long)TimeSpan.FromDays(7).TotalMilliseconds;
        await SqlCalls.UntilAsync(async () => await Service.Dropped.SweepAsync(nextWeek, default) == 0, "the last note");
        Assert.That(await CountAsync(ranges), Is.All.Zero);
    }

    [Test]
    public async Task R43_Two_nodes_never_draw_the_same_storage_id()
    {
        StorageIds[] nodes = [new(Service.Client), new(Service.Client)];
        List<long> tables = [], indexes = [];
        for (int i = 0; i < 40; i++)
        {
            tables.Add(await nodes[i % 2].TakeForTableAsync(default));
            indexes.Add(await nodes[i % 2].TakeForIndexAsync(default));
            if (i % 9 == 0)
                tables.AddRange(await nodes[0].TakeForTablesAsync(i, default));
        }

        Assert.That(tables, Has.Count.EqualTo(130).And.Unique.And.All.Negative);
        Assert.That(indexes, Is.Unique.And.All.GreaterThan(short.MaxValue));
    }

    [Test]
    public async Task R43_Object_ids_are_unique_above_the_catalog_and_suffice_for_a_restarted_statement()
    {
        CatalogIds[] nodes = [new(Service.Ids), new(Service.Ids)];
        List<long> all = [];
        long lowest = 100_000;
        foreach ((int round, int exhaustedAt) in ((int[])[0, 0, 0, 30, 200, 0, 0, 100]).Index())
        {
            lowest += round % 3 * 50;
            await nodes[round % 2].PrepareAsync(lowest, exhaustedAt, default);
            long[] ids = [.. Enumerable.Range(0, Math.Max(10, 2 * exhaustedAt)).Select(_ => nodes[round % 2].Take(lowest))];
            Assert.That(ids, Is.All.GreaterThanOrEqualTo(lowest));
            all.AddRange(ids);
        }

        foreach (CatalogIds node in nodes)
            Assert.That(() => Array.ForEach(new int[1_000], _ => all.Add(node.Take(lowest))), Throws.TypeOf<StatementOutdatedException>());
        Assert.That(all, Is.Unique);
    }

    [Test]
    public async Task The_feed_of_a_copy_returns_each_commit_in_the_step_that_reaches_it()
    {
        await _node.RunAsync("create table t (id int primary key, n int); create index on t (n); insert into t values (1, 0), (2, 0)");
        Table table = (await _node.Node.Sql.Catalogs.ReadLatestAsync(Service.Client, default)).Tables.Single();
        await using ChangedRows changes = new(Service.Client, table, await Service.Client.TakeTimestampAsync(default));
        List<(Timestamp, long[])> steps = [];
        foreach ((string change, long[] ids) in ((string, long[])[])[
            ("update t set n = 1; commit; update t set n = 2", [1, 2]), ("select", []), ("update t set id = 3 where id = 1", [1, 3]),
            ("delete from t where id = 2", [2])])
        {
            await _node.RunAsync(change);
            steps.Add((await Service.Client.TakeTimestampAsync(default), ids));
        }

        foreach ((Timestamp upTo, long[] ids) in steps)
        {
            List<byte[]> keys = await (await changes.NextAsync(upTo, default)).ToListAsync();
            Assert.That(keys, Is.EquivalentTo(ids.Select(id => table.Storage.KeyOf([SqlValue.From(id), default]))));
            Assert.That(changes.Position, Is.EqualTo(upTo));
        }
    }

    private ValueTask<List<Guid>> JobsAsync() => JobRows.ReadAllAsync(Service.Client, default).Select(static job => job.Id).ToListAsync();

    private async Task<byte[][]> DrawAsync(int count) => [.. (await Service.Ids.TakeForTablesAsync(count, default)).Select(Encode)];

    private static byte[] Encode(long number)
    {
        ArrayBufferWriter<byte> bytes = new();
        KeyEncoding.AppendInteger(bytes, number);
        return bytes.WrittenSpan.ToArray();
    }

    private Task FillAsync(byte[][] ranges, int keys = 1) => WriteAsync(
        from range in ranges
        from i in Enumerable.Range(0, keys)
        select (NamespaceKey.Create(KeyNamespace.Tables, [.. range, .. Encode(1), .. Encode(i)], new Slot((ushort)(15 * i))), range));

    private async Task WriteAsync(IEnumerable<(byte[] Key, byte[] Value)> entries) => await Service.Client.RunInTransactionAsync(
        (transaction, _) =>
        {
            foreach ((byte[] key, byte[] value) in entries)
                transaction.Put(key, value);
            return Task.FromResult(0);
        },
        options: null, CancellationToken.None);

    private async Task<List<int>> CountAsync(byte[][] ranges)
    {
        List<int> counts = [];
        foreach (byte[] range in ranges)
            counts.Add(await Service.Client.ScanAsync(RowSnapshot.RangeOf(range), new ScanOptions(), default).CountAsync());
        return counts;
    }
}
