using ShardForge.Metadata;

namespace ShardForge.Tests.Sql.SchemaChanges;

/// <summary>Statements that store what version 0.5 cannot read, in a cluster that still has the level of that version (R42).</summary>
[Parallelizable(ParallelScope.All)]
public sealed class FeatureLevelTests
{
    private static readonly string[] s_statements =
    [
        "alter table t add card macaddr8",
        "set timezone = 'Europe/Berlin'; create index on t (hour_of(at))",
        "create function f() returns void language plpgsql as $$ begin perform pg_logical_emit_message(true, 'p', 'x'); end $$",
        "select pg_logical_emit_message(true, 'p', 'x')",
    ];

    [TestCaseSource(nameof(s_statements))]
    public async Task R42_A_new_feature_is_refused_while_a_node_lacks_its_level(string statement)
    {
        await using ShardForgeCluster node = await OpenAsync(FeatureLevels.Release05);
        await Assert.ThatAsync(() => node.RunAsync(statement),
            Throws.Exception.With.Property("SqlState").EqualTo("0A000").And.Message.Contains("feature level"));
        Assert.That(node.Node.ClusterState.FeatureLevel, Is.EqualTo(FeatureLevels.Release05));
    }

    [TestCaseSource(nameof(s_statements))]
    public async Task R42_The_level_is_raised_before_a_new_feature_can_commit(string statement)
    {
        await using ShardForgeCluster node = await OpenAsync(FeatureLevels.Supported);
        Assert.That(node.Node.ClusterState.FeatureLevel, Is.EqualTo(FeatureLevels.Release05));
        await using (await node.OpenAsync($"begin; {statement}"))
            Assert.That(node.Node.ClusterState.FeatureLevel, Is.EqualTo(FeatureLevels.Release06));
    }

    private static async Task<ShardForgeCluster> OpenAsync(int supported)
    {
        ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            new() { Durable = false, ShardCount = 1, InitialFeatureLevel = FeatureLevels.Release05, SupportedFeatureLevel = supported });
        await node.RunAsync("""
            create function hour_of(timestamptz) returns numeric immutable language sql as 'select extract(hour from $1)';
            create table t (id int primary key, at timestamptz); create index on t (hour_of(at))
            """);
        return node;
    }
}
