using ShardForge.Sql;
using ShardForge.Tests.Sql.Execution;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Objects;

/// <summary>An operator in one role's schema must not become part of what other roles define.</summary>
public sealed class OperatorPrivilegeTests
{
    private const string Function = """
        create role low; create schema low authorization low;
        create table t (a varchar primary key, b varchar); insert into t values ('x', 'y');
        create function low.yes(varchar, varchar) returns bool immutable language sql as 'select true'
        """;

    private const string Operator = "set role low; create operator low.= (leftarg = varchar, rightarg = varchar, function = low.yes)";

    [TestCase("create view v as select a = b from t; table v", "ERROR 0A000")]
    [TestCase("alter table t add check (a = b)", "ERROR 0A000")]
    [TestCase("create policy p on t using (a = b)", "ERROR 0A000")]
    [TestCase("create view v as select 1 from t where a operator(pg_catalog.=) b; select count(*) from v", "0")]
    [TestCase("create view v as select 1 from t where a operator(low.=) b; select count(*) from v", "1")]
    [TestCase("select count(*) from t where a = b", "0")]
    public async Task The_operator_of_another_role_does_not_replace_a_built_in_one(string statements, string expected)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using ShardForgeConnection connection = await node.OpenAsync($"{Function}; {Operator}; reset role");
        string answer = "";

        foreach (string statement in statements.Split(';').TakeWhile(_ => !answer.StartsWith("ERROR", StringComparison.Ordinal)))
            answer = await SqlAnswers.AnswerAsync(connection, statement);

        Assert.That(answer, expected.Length > 1 ? Does.StartWith(expected) : Does.EndWith(expected));
    }

    [Test]
    public async Task An_operator_that_an_existing_policy_would_use_is_refused()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using ShardForgeConnection connection = await node.OpenAsync($"{Function}; create policy p on t using (a = b)");

        Assert.That(await connection.RunAsync(Operator).StateAsync(), Is.EqualTo("0A000"));
    }
}
