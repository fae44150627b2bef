using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.Concurrency;
using ShardForge.Tests.Sql.Execution;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Objects;

/// <summary>A call in a view, index or constraint stays bound to its function when overloads are added.</summary>
public sealed class OverloadTests
{
    private const string Better = "create function size(int) returns text language sql immutable return 'small'";
    private const string Ambiguous = "create function size(bigint, int default 0) returns int return 1";

    private const string Operator = "create operator || (leftarg = text, rightarg = int, function = repeat)";

    private const string Schema = """
        create function size(bigint) returns text language sql immutable return 'big';
        create function other(int) returns text language sql immutable return 'other';
        create table t (a int);
        insert into t values (1)
        """;

    [TestCase("create index on t (size(a))", Better)]
    [TestCase("create view v as select size(a) from t", Better)]
    [TestCase("create index on t (size(a))", Ambiguous, "ERROR 42725")]
    [TestCase("create function size() returns text return 'none'; create view v as select size()",
        "create or replace function size(bigint default 0) returns text immutable return 'big'")]
    [TestCase("alter table t add check (size(a) = 'big')", "alter function other rename to size")]
    [TestCase("create index on t (size(a::bigint))", Better)]
    [TestCase("create index on t (size(a))", "create function size(text) returns int language sql return 1")]
    public async Task An_overload_leaves_a_stored_call_alone(string definition, string change, string answer = "a integer\n1")
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        await using ShardForgeConnection connection = await cluster[0].Sql.OpenConnectionAsync();
        await SqlAnswers.AnswerAsync(connection, Schema);
        Assert.That(await SqlAnswers.AnswerAsync(connection, definition), Is.EqualTo("done"));

        Assert.That(await SqlAnswers.AnswerAsync(connection, change), Is.EqualTo("done"));
        Assert.That((await cluster[0].Admin.CheckAsync()).Problems, Is.Empty);
        Assert.That(await SqlAnswers.AnswerAsync(connection, "select a from t where size(a::bigint) = 'big'"), Is.EqualTo(answer));
    }

    [Test]
    public async Task A_unique_index_keeps_its_function([Values(Better, Ambiguous, Operator)] string change)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await node.RunAsync($"{Schema}; create unique index on t (size(a))");
        await node.RunAsync(change);

        Assert.That(await node.RunAsync("insert into t values (1)").StateAsync(), Is.EqualTo("23505"));
    }

    [TestCase(Better)]
    [TestCase(Operator)]
    [TestCase("alter function other rename to size")]
    public async Task An_overload_sees_the_index_that_it_has_waited_for_on_the_same_node(string change)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await node.RunAsync(Schema);
        await using ShardForgeConnection holder = await node.OpenAsync("begin; create unique index on t ((size(a) || a))");
        await using ShardForgeConnection waiter = await node.Sql.OpenConnectionAsync();
        (int holding, int waiting) = (await holder.PidAsync(), await waiter.PidAsync());

        Task<string> outcome = waiter.RunAsync(change).StateAsync();
        await node.UntilBlockedAsync(waiting, holding);
        await holder.RunAsync("commit");

        Assert.That(await outcome, Is.EqualTo("done"));
        Assert.That(await node.RunAsync("insert into t values (1)").StateAsync(), Is.EqualTo("23505"));
    }
}
