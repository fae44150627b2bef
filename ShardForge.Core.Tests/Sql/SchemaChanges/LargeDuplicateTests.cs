using ShardForge.Sql;

namespace ShardForge.Tests.Sql.SchemaChanges;

/// <summary>Duplicates whose values are stored apart from their rows.</summary>
public sealed class LargeDuplicateTests
{
    [Test]
    public async Task A_new_unique_constraint_names_a_duplicate_that_is_stored_apart([Values("", "deferrable")] string timing)
    {
        await using ShardForgeCluster node =
            await ShardForgeCluster.OpenAsync(new() { Durable = false, Limits = Limits.Default with { KeyBytesMax = 32_000 } });
        await node.RunAsync("create table t (id int primary key, k text); insert into t select generate_series(1, 2), repeat('x', 20000)");
        ShardForgeSqlException error =
            (await Assert.ThrowsAsync<ShardForgeSqlException>(() => node.RunAsync($"alter table t add unique (k) {timing}")))!;
        Assert.That(error.SqlState, Is.EqualTo("23505"), error.Message);
        Assert.That(error.Detail, Does.StartWith("Key (k)=(xxx"));
    }
}
