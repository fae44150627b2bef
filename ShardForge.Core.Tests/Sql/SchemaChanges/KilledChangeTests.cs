using ShardForge.Sql;
using ShardForge.Sql.Ddl.SchemaChanges;
using ShardForge.Testing;

namespace ShardForge.Tests.Sql.SchemaChanges;

/// <summary>
/// Kills the node that runs a schema change in the middle of it. Set <c>SHARDFORGE_SEEDS</c> to any value to test every change in every
/// phase.
/// </summary>
[Spread]
public sealed class KilledChangeTests
{
    private const string Table = "create table t (id int unique, a int); insert into t select i, i from generate_series(1, 20) i";

    private static readonly (string Text, string Proof)[] s_changes =
    [
        ("create unique index i on t (a)", "select to_regclass('i') is not null"),
        ("alter table t alter a type bigint using a * 10", "select sum(a) = 2100 from t where id > 0"),
        ("alter table t add primary key (a)", "select to_regclass('t_pkey') is not null"),
    ];

    private static IEnumerable<object[]> Cases() => Environment.GetEnvironmentVariable("SHARDFORGE_SEEDS") is null
        ? [[0, nameof(RebuildPhase.CatchingUp)], [1, nameof(RebuildPhase.Committing)]]
        : Enum.GetNames<RebuildPhase>().SelectMany(static phase => s_changes.Select((_, i) => new object[] { i, phase }));

    [Category("Slow")]
    [TestCaseSource(nameof(Cases))]
    public async Task R74_the_statement_is_rolled_back_so_that_its_client_applies_it_once(int change, string phase)
    {
        await using ShardForgeTestCluster cluster = await StartAsync();
        TaskCompletionSource killed = new();
        cluster[0].Changes().OnPhase = async entered =>
        {
            if (entered.ToString() != phase || killed.Task.IsCompleted)
                return;
            await cluster.KillAsync(0);
            killed.SetResult();
        };
        Assert.That(() => cluster[0].RunAsync(s_changes[change].Text), Throws.Exception);
        await killed.Task.WaitAsync(SqlCalls.Limit);

        await cluster[1].UntilSweptAsync();
        Assert.That(await cluster[1].RunAsync(s_changes[change].Proof), Is.EqualTo("f"));
        await cluster[1].RunAsync(s_changes[change].Text);
        await cluster[2].RunAsync("insert into t values (0, 0)");
        await cluster[1].UntilSweptAsync();
        await cluster[1].AssertIndexesAgreeAsync();
        Assert.That(await cluster[2].RunAsync(s_changes[change].Proof), Is.EqualTo("t"));
    }

    [Category("Slow")]
    [Test]
    public async Task A_node_that_was_presumed_dead_does_not_apply_its_statement()
    {
        await using ShardForgeTestCluster cluster = await StartAsync();
        cluster[0].Changes().OnPhase = async entered =>
        {
            if (entered != RebuildPhase.CatchingUp)
                return;
            cluster.Partition([0]);
            await cluster[1].UntilSweptAsync();
            cluster.Heal();
        };
        Assert.That(await cluster[0].RunAsync(s_changes[1].Text).StateAsync(), Is.EqualTo("40001"));
        Assert.That(await cluster[1].RunAsync(s_changes[1].Proof), Is.EqualTo("f"));
    }

    [Category("Slow")]
    [Test]
    public async Task An_uncommitted_truncate_and_load_leaves_the_table_unchanged()
    {
        await using ShardForgeTestCluster cluster = await StartAsync();
        await using ShardForgeConnection session = await cluster[0].OpenAsync(
            "begin; truncate t; insert into t select generate_series(1, 1000); select count(*) from t");
        await cluster.KillAsync(0);
        await cluster[1].UntilSweptAsync();
        await cluster[2].RunAsync("insert into t values (0, 0)");
        Assert.That(await cluster[1].RunAsync("select count(*) from t"), Is.EqualTo("21"));
    }

    private static async Task<ShardForgeTestCluster> StartAsync()
    {
        ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            new() { ShardCount = 2, Limits = Limits.Default with { TransactionBytesMax = 64 * 1024, ValueBytesMax = 16 * 1024 } });
        TestContext.Out.WriteLine($"seed {cluster.Seed}");
        for (int node = 0; node < cluster.Count; node++)
            cluster[node].Hurry();
        await cluster[0].RunAsync(Table);
        return cluster;
    }
}
