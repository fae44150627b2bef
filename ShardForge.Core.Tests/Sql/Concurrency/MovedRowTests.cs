using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>A statement at READ COMMITTED follows each row that it has read, wherever its primary key has gone (R61).</summary>
[Parallelizable(ParallelScope.All)]
public sealed class MovedRowTests
{
    [Category("Slow")]
    [TestCase(1, false), TestCase(1, true), TestCase(3, false)]
    public async Task A_waiting_update_changes_each_surviving_row_once_and_no_newcomer(int transactions, bool stages)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection mover = await node.OpenAsync("create table t (id int primary key, tag int, n int)");
        await using ShardForgeConnection waiter = await node.Sql.OpenConnectionAsync();
        (int moving, int waiting) = (await mover.PidAsync(), await waiter.PidAsync());
        Random random = new(transactions + (stages ? 10 : 0));
        for (int round = 0; round < 20; round++)
        {
            await mover.RunAsync("delete from t; insert into t select i, i, 0 from generate_series(1, 4) i");
            await mover.RunAsync("select pg_advisory_lock(1)");
            Task<string> update = waiter.RunAsync("update t set n = n + 1 where (select true from pg_advisory_xact_lock(1))");
            await node.UntilBlockedAsync(waiting, moving);
            List<string> history = [];
            for (int i = 0; i < transactions; i++)
            {
                await mover.RunAsync("begin");
                for (int step = 0; step < 12 / transactions; step++)
                {
                    (int id, int other) = (random.Next(1, 7), random.Next(1, 7));
                    string statement = random.Next(8) switch
                    {
                        0 => $"delete from t where id = {id}",
                        1 => $"insert into t values ({id}, 0, 0) on conflict do nothing",
                        2 => $"delete from t where id = {id}; insert into t values ({id}, 0, 0)",
                        _ => $"update t set id = {other} where id = {id} and not exists (select from t where id = {other})",
                    };
                    history.Add(random.Next(5) == 0 ? $"savepoint s; {statement}; rollback to s" : statement);
                    await mover.RunAsync(history[^1]);
                    if (stages && random.Next(3) == 0)
                        await mover.Session.Transaction.Store!.TryStageAsync(default);
                }

                history.Add("commit");
                await mover.RunAsync("commit");
            }

            string expected = await mover.RunAsync("select id, tag, (tag > 0)::int from t order by id");
            await mover.RunAsync("select pg_advisory_unlock(1)");
            await update;
            Assert.That(await mover.RunAsync("select * from t order by id"), Is.EqualTo(expected), string.Join('\n', history));
        }
    }
}
