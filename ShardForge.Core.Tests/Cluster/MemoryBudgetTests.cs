using Microsoft.Extensions.Configuration;
using ShardForge.Admin;
using ShardForge.Hosting;
using ShardForge.Node;
using ShardForge.Sql;
using ShardForge.Storage;
using static ShardForge.Tests.Sql.Execution.SqlAnswers;

namespace ShardForge.Tests.Cluster;

/// <summary>Tests how a node divides its memory budget, and what happens to work that exceeds its share.</summary>
public sealed class MemoryBudgetTests
{
    private const long MiB = 1024 * 1024, GiB = 1024 * MiB;
    private const string Cache = "block cache", Buffers = "write buffers", Statements = "statements",
        Transactions = "transactions and locks", IndexBuilds = "index builds", Plans = "plans";

    private static readonly ShardForgeConfig s_default =
        new() { Durable = false, ShardCount = 1, OperationTimeout = TimeSpan.FromMinutes(2) };
    private static readonly ShardForgeConfig s_small = s_default with { MemoryBytes = 64 * MiB };
    private static readonly TransactionOptions s_patient = new() { Timeout = TimeSpan.FromMinutes(5) };

    [TestCase(6)]
    [TestCase(64)]
    public async Task A_process_with_plenty_of_memory_keeps_the_defaults(int gibibytes)
    {
        await using ShardForgeCluster node = await OpenAsync(s_default, processBytes: gibibytes * GiB);
        NodeStatistics read = await ReadAsync(node);
        Assert.That(read.MemoryBudgetBytes, Is.Null);
        Assert.That(LimitsOf(read, Cache, Buffers, Statements, Transactions, IndexBuilds, Plans),
            Is.EqualTo(new long?[] { 256 * MiB, 256 * MiB, 2 * GiB, null, null, 256 * MiB }));
    }

    [TestCase(128)]
    [TestCase(512)]
    [TestCase(4096)]
    public async Task The_defaults_take_at_most_half_of_a_small_process(int mebibytes)
    {
        await using ShardForgeCluster node = await OpenAsync(s_default, processBytes: mebibytes * MiB);
        NodeStatistics read = await ReadAsync(node);
        Assert.That(read.MemoryBudgetBytes, Is.EqualTo(mebibytes * MiB / 2));
        Assert.That(LimitsOf(read, Cache, Buffers, Statements, Transactions, IndexBuilds, Plans), Has.None.Null);
        Assert.That(read.Memory.Sum(static part => part.LimitBytes), Is.InRange(mebibytes * MiB / 4, mebibytes * MiB / 2));
        Assert.That(LimitsOf(read, Cache, Buffers), Has.All.AtMost(256 * MiB));
    }

    [Test]
    public async Task A_limit_that_is_set_stays_in_a_small_process_even_if_it_equals_the_default()
    {
        ShardForgeConfig config = s_default with
        {
            StorageResources = new StorageResourceOptions { BlockCacheBytes = 256 * MiB },
            Limits = new Limits { StatementBytesMax = GiB },
        };
        Assert.That((config.StorageResources, config.Limits), Is.EqualTo((new StorageResourceOptions(), Limits.Default)));
        await using ShardForgeCluster node = await OpenAsync(config, processBytes: 200 * MiB);
        Assert.That(LimitsOf(await ReadAsync(node), Cache, Statements, Buffers), Is.EqualTo(new long?[] { 256 * MiB, GiB, 20 * MiB }));
    }

    [Test]
    public async Task A_limit_that_is_set_comes_out_of_the_budget()
    {
        ShardForgeConfig config = new ConfigurationBuilder().AddInMemoryCollection(new Dictionary<string, string?>
        {
            ["ShardCount"] = "1",
            ["Durable"] = "false",
            ["OperationTimeout"] = "00:02:00",
            ["MemoryBytes"] = "209715200",
            ["StorageResources:BlockCacheBytes"] = "125829120",
            ["Limits:KeyBytesMax"] = "1000",
        }.Select(static each => KeyValuePair.Create($"ShardForge:{each.Key}", each.Value))).Build().GetShardForgeConfig();
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(config);
        NodeStatistics read = await ReadAsync(node);
        Assert.That(LimitsOf(read, Cache, Buffers), Is.EqualTo(new long?[] { 120 * MiB, 20 * MiB }));
        Assert.That(read.Memory.Sum(static part => part.LimitBytes), Is.AtMost(200 * MiB));
    }

    [Test]
    public async Task A_budget_that_is_too_small_is_refused_with_the_limit_that_does_not_fit()
    {
        (ShardForgeConfig Config, string Names)[] cases =
        [
            (s_small with { MemoryBytes = MiB }, "at least"),
            (s_small with { StorageResources = new() { BlockCacheBytes = 256 * MiB } }, "BlockCacheBytes"),
            (s_small with { StorageResources = new() { WriteBufferBytes = 60 * MiB } }, "WriteBufferBytes"),
            (s_small with { Limits = new() { AllStatementsBytesMax = long.MaxValue } }, "AllStatementsBytesMax"),
            (s_small with { Limits = new() { StatementBytesMax = 100 * MiB } }, "StatementBytesMax"),
            (s_small with { Limits = new() { TransactionBytesMax = 64 << 20 } }, "TransactionBytesMax"),
            (s_small with { Limits = new() { ProposalBytesMax = 100 * MiB } }, "ProposalBytesMax"),
            (s_small with { Limits = new() { PeerQueueBytesMax = long.MaxValue } }, "PeerQueueBytesMax"),
        ];
        foreach ((ShardForgeConfig config, string names) in cases)
        {
            ConfigurationException error = (await Assert.ThrowsAsync<ConfigurationException>(
                async () => await ShardForgeCluster.OpenAsync(config)))!;
            Assert.That(error.Setting, Is.EqualTo(nameof(ShardForgeConfig.MemoryBytes)));
            Assert.That(error.Message, Does.Contain(names));
        }
    }

    [Test]
    public async Task Transactions_share_their_memory_and_return_it_when_they_end()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(s_small);
        await using ShardForgeTransaction first = await node.BeginTransactionAsync(s_patient);
        await using ShardForgeTransaction second = await node.BeginTransactionAsync(s_patient);
        await first.PutAsync("a"u8.ToArray(), new byte[5 * MiB]);
        TransactionSavepoint before = first.SetSavepoint();
        await first.PutAsync("b"u8.ToArray(), new byte[MiB]);
        Assert.That(await UseOfAsync(node, Transactions), Is.AtLeast(12 * MiB));

        LimitExceededException tooLarge = (await Assert.ThrowsAsync<LimitExceededException>(
            async () => await first.PutAsync("c"u8.ToArray(), new byte[2 * MiB])))!;
        Assert.That(tooLarge.Limit, Is.EqualTo(nameof(ShardForgeConfig.MemoryBytes)));
        OverloadedException crowded = (await Assert.ThrowsAsync<OverloadedException>(
            async () => await second.PutAsync("d"u8.ToArray(), new byte[3 * MiB / 2])))!;
        Assert.That(crowded.Reason, Is.EqualTo(OverloadReason.Memory));

        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        Assert.That(await AnswerAsync(connection, "create table t (id int primary key, s text)"), Is.EqualTo("done"));
        Assert.That(await AnswerAsync(connection, "insert into t values (1, repeat('x', 1500000))"), Is.EqualTo("ERROR 53200"));

        first.RollbackTo(before);
        await second.PutAsync("d"u8.ToArray(), new byte[3 * MiB / 2]);
        await second.CommitAsync();
        await first.RollbackAsync();
        Assert.That(await UseOfAsync(node, Transactions), Is.Zero);
        Assert.That(await node.GetAsync("d"u8.ToArray()), Has.Length.EqualTo(3 * MiB / 2));
    }

    [Test]
    public async Task One_transaction_can_reach_a_size_limit_that_is_set()
    {
        await using ShardForgeCluster node =
            await ShardForgeCluster.OpenAsync(s_small with { Limits = new Limits { TransactionBytesMax = 8 << 20 } });
        await using ShardForgeTransaction transaction = await node.BeginTransactionAsync(s_patient);
        byte[] value = new byte[95];
        for (int i = 0; i < 80_000; i++)
            await transaction.PutAsync(TestData.Bytes($"{i + 10_000}"), value);
        LimitExceededException error = (await Assert.ThrowsAsync<LimitExceededException>(
            async () => await transaction.PutAsync("z"u8.ToArray(), new byte[MiB])))!;
        Assert.That(error.Limit, Is.EqualTo(nameof(Limits.TransactionBytesMax)));
    }

    [Category("Slow")]
    [Test]
    public async Task Statements_beyond_their_share_spill_or_fail_with_53200_and_the_node_goes_on()
    {
        using TempFolder folder = new();
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(s_small with { DataDirectory = folder });
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        Task<string> AskAsync(string text) => AnswerAsync(connection, text);
        const string Wide = "from generate_series(1, 4000) i, repeat(lpad(i::text, 4, '0'), 500) s";

        Assert.That(await AskAsync($"select count(distinct s) {Wide}"), Does.EndWith("\n4000"));
        Assert.That(await AskAsync($"select cardinality(array_agg(s)) {Wide}"), Is.EqualTo("ERROR 53200"));

        // The entries of the index are twice the share of index builds, so the duplicate is not in the same buffer as its twin.
        await AskAsync($"begin; create table t (id int primary key, s text); insert into t select i, s {Wide}; commit");
        Assert.That(await AskAsync("insert into t select 4001, s from t where id = 1"), Is.EqualTo("1 rows"));
        Assert.That(await AskAsync("create unique index on t (s)"), Is.EqualTo("ERROR 23505"));
        await AskAsync("delete from t where id = 4001");
        Assert.That(await AskAsync("create unique index on t (s)"), Is.EqualTo("done"));
        Assert.That(await AskAsync("select id from t where s = repeat('3999', 500)"), Does.EndWith("\n3999"));

        Assert.That(await AskAsync("update t set s = s || 'x'"), Is.EqualTo("4000 rows"));
        Assert.That(await AskAsync("update t set s = s || 'x' where id <= 100"), Is.EqualTo("100 rows"));
        Assert.That(await UseOfAsync(node, IndexBuilds), Is.Zero);
    }

    [Category("Slow")]
    [Test]
    public async Task Row_locks_count_as_memory_of_their_transaction()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(s_small);
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        Task<string> LockAsync(int last) =>
            AnswerAsync(connection, $"select count(*) from (select from t where id between {last - 4_999} and {last} for share) s");
        await AnswerAsync(connection, "begin; create table t (id int primary key); insert into t select generate_series(1, 60000); commit");

        await AnswerAsync(connection, "begin");
        Assert.That(await LockAsync(5_000), Does.EndWith("\n5000"));
        Assert.That(await UseOfAsync(node, Transactions), Is.GreaterThan(MiB));
        string state = "";
        for (int last = 10_000; last <= 60_000 && !state.StartsWith("ERROR", StringComparison.Ordinal); last += 5_000)
            state = await LockAsync(last);
        Assert.That(state, Is.EqualTo("ERROR 53200"));
        await AnswerAsync(connection, "rollback");
        Assert.That(await UseOfAsync(node, Transactions), Is.Zero);
    }

    [Test]
    public async Task The_plan_cache_stays_within_its_share()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(s_small);
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        for (int i = 0; i < 20; i++)
            Assert.That(await AnswerAsync(connection, $"select {i} + length('{new string('x', 8_000)}')"), Does.EndWith($"\n{8_000 + i}"));
        MemoryPart plans = (await ReadAsync(node)).Memory.Single(static part => part.Name == Plans);
        Assert.That(plans.Bytes, Is.InRange(plans.LimitBytes!.Value / 2, plans.LimitBytes.Value));
    }

    private static async Task<ShardForgeCluster> OpenAsync(ShardForgeConfig config, long processBytes) =>
        await ShardForgeCluster.OpenWithoutWaitAsync(config, new NodeEnvironment { ProcessMemoryBytes = processBytes }, default);

    private static async Task<NodeStatistics> ReadAsync(ShardForgeCluster node)
    {
        await node.WaitUntilReadyAsync();
        return (await node.Admin.GetStatusAsync()).Nodes[0].Statistics!;
    }

    private static long?[] LimitsOf(NodeStatistics read, params string[] parts) =>
        [.. parts.Select(name => read.Memory.Single(part => part.Name == name).LimitBytes)];

    private static async Task<long> UseOfAsync(ShardForgeCluster node, string name) =>
        (await ReadAsync(node)).Memory.Single(part => part.Name == name).Bytes;
}
