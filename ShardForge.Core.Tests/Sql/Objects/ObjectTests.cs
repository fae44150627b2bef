using Npgsql;
using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Tests.Sql.Wire;

namespace ShardForge.Tests.Sql.Objects;

public sealed class ObjectTests
{
    private enum Mood
    {
        Sad,
        Fine,
        Happy,
    }

    [Category("Slow")]
    [TestCase("create table u of pair")]
    [TestCase("create table if not exists public.u of pair (primary key (a))")]
    [TestCase("create table u (a int[]) partition by hash (a)")]
    [TestCase("alter table t inherit t2, add c int")]
    [TestCase("update pg_index set indisvalid = false")]
    [TestCase("select lo_put(1, 0, 'x')")]
    [TestCase("select polygon '(1,2)' @> point(1, 2)")]
    [TestCase("create table u (x xml default xmlelement(name a))")]
    [TestCase("create function f(int) returns text language c as '$libdir/unaccent', 'unaccent_dict'")]
    [TestCase("alter table t alter column 1 set statistics 100")]
    [TestCase("alter table t set access method columnar")]
    [TestCase("alter index sums set tablespace fast")]
    public async Task Unsupported_PostgreSQL_syntax_is_rejected_as_not_supported(string statement)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync("create type pair as (a int, b int); create table t (a int, b int); create index sums on t ((a + b))");
        Assert.That(await SqlCalls.StateAsync(node.RunAsync(statement)), Is.EqualTo("0A000"));
    }

    [Test]
    public async Task Npgsql_maps_enums_and_composites_also_with_a_label_that_is_newer_than_the_prepared_statement()
    {
        await using WireNode node = await WireNode.OpenAsync();
        await node.ExecuteAsync("create type mood as enum ('sad', 'happy'); create domain age as int check (value >= 0);"
            + "create type person as (age age, mood mood); create table t (one mood, many mood[], who person)");
        NpgsqlDataSourceBuilder builder = new(node.ConnectionString().ToString());
        builder.MapEnum<Mood>();
        builder.MapComposite<Person>();
        await using NpgsqlDataSource source = builder.Build();
        await using NpgsqlConnection connection = await source.OpenConnectionAsync();
        await using NpgsqlCommand insert = new("insert into t values ($1, $2, $3) returning *", connection);
        object[] row = [Mood.Fine, new[] { Mood.Happy, Mood.Sad }, new Person { Age = 3, Mood = Mood.Fine }];
        insert.Parameters.AddRange(Array.ConvertAll(row, static value => new NpgsqlParameter { Value = value }));
        await insert.PrepareAsync();
        await node.ExecuteAsync("alter type mood add value 'fine' after 'sad'");

        await using (NpgsqlDataReader reader = await insert.ExecuteReaderAsync())
        {
            await reader.ReadAsync();
            Assert.That(new[] { reader[0], reader[1], reader[2] }, Is.EqualTo(row));
        }

        insert.Parameters[2].Value = new Person { Age = -1 };
        Assert.That((await Assert.ThrowsAsync<PostgresException>(() => insert.ExecuteNonQueryAsync()))!.SqlState, Is.EqualTo("23514"));
    }

    [TestCase("drop table t cascade", "drop cascades to view a\ndrop cascades to view b")]
    [TestCase("drop schema s cascade", "drop cascades to table s.a\ndrop cascades to table s.b")]
    [TestCase("set plpgsql.extra_warnings = 'all'; do 'declare n int; begin select 1, 2 into n; end'",
        "strict_multi_assignment check of extra_warnings is active.")]
    public async Task A_notice_has_its_detail(string statement, string detail)
    {
        await using WireNode node = await WireNode.OpenAsync();
        await node.ExecuteAsync("create table t (n int); create view a as table t; create view b as table t;"
            + "create schema s; create table s.a (n int); create table s.b (n int)");
        await using NpgsqlDataSource source = NpgsqlDataSource.Create(node.ConnectionString().ToString());
        await using NpgsqlConnection connection = await source.OpenConnectionAsync();
        List<string?> details = [];
        connection.Notice += (_, received) => details.Add(received.Notice.Detail);
        await using NpgsqlCommand command = new(statement, connection);
        await command.ExecuteNonQueryAsync();

        Assert.That(details, Is.EqualTo([detail]));
    }

    [TestCase("update t set open = -1")]
    [TestCase("update t set open = null")]
    [TestCase("update t set open = 2 where open = 1")]
    [TestCase("call spoil()")]
    [TestCase("do $$ declare d text; begin call spoil(); exception when others then get stacked diagnostics d = pg_exception_detail;"
        + "raise check_violation using message = d; end $$")]
    public async Task An_error_shows_no_value_that_the_user_may_not_read(string statement)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        await using ShardForgeCommand command = new("""
            create table t (open int not null check (open > 0), hidden text, unique (open, hidden));
            insert into t values (1, 'secret'), (2, 'secret');
            create procedure spoil() language sql as 'update t set open = 0';
            create role clerk; grant select (open), update (open) on t to clerk; set role clerk
            """, connection);
        await command.ExecuteNonQueryAsync();
        command.CommandText = statement;

        ShardForgeSqlException error = (await Assert.ThrowsAsync<ShardForgeSqlException>(() => command.ExecuteNonQueryAsync()))!;
        Assert.That(error.SqlState, Does.StartWith("23"));
        Assert.That($"{error} {error.Detail}", Does.Not.Contain("secret"));
    }

    [Test]
    public async Task Concurrent_calls_of_a_data_modifying_function_lose_no_update()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await RunAsync("create table t (id int primary key, n int); insert into t values (1, 0);"
            + "create function bump() returns int language sql as 'update t set n = n + 1 returning n'");

        object?[] seen = await Task.WhenAll(Enumerable.Range(0, 20).Select(_ => Task.Run(() => RunAsync("select bump()"))));

        Assert.That(seen, Is.EquivalentTo(Enumerable.Range(1, 20)));
        Assert.That((await Assert.ThrowsAsync<ShardForgeSqlException>(() => RunAsync("update t set n = bump()")))!.SqlState,
            Is.EqualTo("27000"));

        async Task<object?> RunAsync(string text)
        {
            await using System.Data.Common.DbCommand command = node.Sql.CreateCommand(text);
            return await command.ExecuteScalarAsync();
        }
    }

    private sealed record Person
    {
        public int Age { get; set; }

        public Mood Mood { get; set; }
    }
}
