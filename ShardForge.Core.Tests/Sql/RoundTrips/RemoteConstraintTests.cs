using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.RoundTrips;

/// <summary>Constraints whose rows have to be fetched from another node.</summary>
[Category("Slow")]
public sealed class RemoteConstraintTests : SingleReplicaFixture
{
    [Test]
    public async Task A_row_that_violates_two_constraints_is_refused_by_the_older_one()
    {
        await Nodes[0].RunAsync("""
            create table b (id int primary key, r int4range, code int);
            alter table b add constraint older exclude using gist (r with &&); alter table b add constraint newer unique (code);
            insert into b values (1, '[1,5)', 1), (2, '[5,9)', 2)
            """);
        (string Text, string Constraint)[] cases =
        [
            ("insert into b values (3, '[4,5)', 2)", "older"),
            ("insert into b values (3, '[9,10)', 2)", "newer"),
            ("insert into b values (1, '[4,5)', 2)", "b_pkey"),
            ("update b set r = '[4,6)', code = 1 where id = 2", "older"),
            ("update b set r = '[5,6)', code = 1 where id = 2", "newer"),
        ];

        for (int node = 0; node < Nodes.Count; node++)
        {
            foreach ((string text, string constraint) in cases)
            {
                await Assert.ThatAsync(() => Nodes[node].RunAsync(text),
                    Throws.InstanceOf<ShardForgeSqlException>().With.Property("ConstraintName").EqualTo(constraint));
            }
        }
    }

    [Test]
    public async Task A_unique_index_that_waits_for_its_rebuild_refuses_a_duplicate_on_each_node()
    {
        await Nodes[0].RunAsync("""
            create table t (id int primary key, name text); create unique index on t ((name || ''));
            insert into t values (1, 'µ'), (2, 'I'), (3, 'ı'), (4, 'x')
            """);

        // The rebuild fails as long as rows 2 and 3 are both there.
        await OutdatedIndexTests.ReplaceIndexesAsync(Nodes[0], static index => index.WithExpressions(static _ => "upper(name)"));

        for (int node = 0; node < Nodes.Count; node++)
        {
            await SqlCalls.UntilAsync(
                async () => await Nodes[node].RunAsync("select count(*) from pg_index where not indisvalid") == "1", "the new definition");
            Assert.That(await Nodes[node].RunAsync("insert into t values (0, 'µ')").StateAsync(), Is.EqualTo("23505"));
            Assert.That(await Nodes[node].RunAsync("update t set name = 'µ' where id = 4").StateAsync(), Is.EqualTo("23505"));
            Assert.That(await Nodes[node].RunAsync("insert into t values (0, 'X') on conflict do nothing returning id"), Is.Empty);
        }
    }
}
