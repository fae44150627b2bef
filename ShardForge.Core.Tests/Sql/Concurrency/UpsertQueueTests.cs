using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Many upserts that wait for the same key, as when the workers of a job queue all register their task's name.</summary>
public sealed class UpsertQueueTests() : SchemaPerTestFixture("create table task (id serial primary key, name text unique, n int)")
{
    private const int Sessions = 12;

    [Test]
    public async Task All_waiters_finish_when_the_first_writer_ends(
        [Values("(default, 'a') on conflict do nothing", "(1, 'a') on conflict (id) do nothing",
            "(default, 'a') on conflict (name) do update set n = 1")] string row,
        [Values("commit", "rollback")] string end)
    {
        await using ShardForgeConnection first = await OpenAsync(0, $"begin; insert into task values {row}");
        Task waiters = Task.WhenAll(Enumerable.Range(0, Sessions).Select(async i =>
        {
            await using ShardForgeConnection session = await OpenAsync(i % 3, "set statement_timeout = '30s'");
            await session.RunAsync($"begin; insert into task values {row}; commit");
        }));
        while (!waiters.IsCompleted && await Cluster[0].RunAsync("select count(*) from pg_locks where not granted") != $"{Sessions}")
            await Task.Delay(10);
        await first.RunAsync(end);
        await waiters;

        Assert.That(await first.RunAsync("select name from task"), Is.EqualTo("a"));
    }
}
