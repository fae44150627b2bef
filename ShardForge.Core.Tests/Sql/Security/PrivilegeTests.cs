using Npgsql;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types;
using ShardForge.Testing;
using ShardForge.Tests.Sql.Wire;

namespace ShardForge.Tests.Sql.Security;

/// <summary>A session is bound to a role and not to its name, and always has the role's current privileges.</summary>
public sealed class PrivilegeTests
{
    [TestCase("Username=kim")]
    [TestCase("Options=-c role=kim")]
    public async Task Session_follows_its_role_through_a_rename_and_gains_nothing_from_a_new_role_of_the_old_name(string login)
    {
        await using WireNode node = await WireNode.OpenAsync();
        await node.ExecuteAsync("create role kim login; create table hers (a int); create table theirs (a int);"
            + "grant select on hers to kim; grant create on schema public to public");
        await using NpgsqlConnection kim = await node.Cluster.ConnectAsync(login);

        await node.ExecuteAsync("alter role kim rename to lee; create role kim superuser");
        Assert.That(await kim.AskAsync("select current_user::text"), Is.EqualTo("lee"));
        Assert.That(await kim.AskAsync("select * from hers").StateAsync(), Is.Null);
        Assert.That(await kim.AskAsync("select * from theirs").StateAsync(), Is.EqualTo("42501"));
        Assert.That(await kim.AskAsync("discard all").StateAsync(), Is.Null);
        Assert.That(await kim.AskAsync("select * from theirs").StateAsync(), Is.EqualTo("42501"));

        await node.ExecuteAsync("drop owned by lee; drop role lee; create role lee superuser");
        Assert.That(await kim.AskAsync("select * from hers").StateAsync(), Is.EqualTo("42501"));
        Assert.That(await kim.AskAsync("select current_user").StateAsync(), Is.EqualTo("42704"));
        Assert.That(await kim.AskAsync("create table orphan (a int)").StateAsync(), Is.EqualTo("42704"));
        Assert.That(await kim.AskAsync("select 1"), Is.EqualTo(1));
    }

    [Test]
    public async Task Connections_are_counted_shown_and_signalled_by_role_and_not_by_name()
    {
        await using WireNode node = await WireNode.OpenAsync();
        await node.ExecuteAsync("create role kim login connection limit 1");
        await using NpgsqlConnection first = await node.Cluster.ConnectAsync("Username=kim");
        await node.ExecuteAsync("alter role kim rename to lee; create role kim login connection limit 1");

        Assert.That(await node.Cluster.ConnectAsync("Username=lee").StateAsync(), Is.EqualTo("53300"));
        await using NpgsqlConnection namesake = await node.Cluster.ConnectAsync("Username=kim");
        Assert.That(await namesake.AskAsync($"select usename || ' ' || query from pg_stat_activity where pid = {first.ProcessID}"),
            Is.EqualTo("lee <insufficient privilege>"));
        Assert.That(await namesake.AskAsync($"select pg_terminate_backend({first.ProcessID})").StateAsync(), Is.EqualTo("42501"));
        Assert.That(await first.AskAsync("set role kim").StateAsync(), Is.EqualTo("42501"));
    }

    [Category("Slow")]
    [Test]
    public async Task Privilege_changes_reach_open_transactions_on_other_nodes()
    {
        (string Give, string Statement, string Take)[] cases =
        [
            ("grant select on t to kim", "select a from t where a = 1", "revoke select on t from kim"),
            ("grant insert on t to kim", "insert into t select nextval('open')", "revoke insert on t from kim"),
            ("grant readers to kim", "select * from t", "revoke readers from kim"),
            ("grant readers to kim with inherit true", "select * from t", "revoke inherit option for readers from kim"),
            ("grant readers to kim with inherit false", "set local role readers; set local role kim", "revoke readers from kim"),
            ("alter role kim superuser", "select * from t", "alter role kim nosuperuser"),
            ("alter table t owner to kim", "select * from t", "alter table t owner to shardforge"),
            ("grant select on t to viewer", "select * from v", "revoke select on t from viewer"),
            ("grant usage on sequence s to kim", "select nextval('s')", "revoke usage on sequence s from kim"),
            ("grant execute on function f to kim", "select f()", "revoke execute on function f from kim"),
            ("grant usage on schema closed to kim", "select * from closed.u", "revoke usage on schema closed from kim"),
        ];
        await using ShardForgeTestCluster cluster = await Connections.StartClusterAsync();
        await using NpgsqlConnection admin = await cluster[0].ConnectAsync();
        await admin.AskAsync("""
            create role kim login; create role readers; create role viewer;
            create table t (a int primary key); grant select on t to readers;
            create view v as select * from t; alter view v owner to viewer; grant select on v to kim;
            create sequence s; create sequence open; grant usage on sequence open to kim;
            create function f() returns int language sql as 'select 1'; revoke execute on function f from public;
            create schema closed; create table closed.u (a int); grant select on closed.u to kim
            """);
        foreach ((int number, (string give, string statement, string take)) in cases.Index())
        {
            await using NpgsqlConnection kim = await cluster[number % 3].ConnectAsync("Username=kim;Max Auto Prepare=9");
            foreach (string level in (string[])["repeatable read", "serializable"])
            {
                await kim.AskAsync($"begin isolation level {level}; select count(*) from pg_class");
                await admin.AskAsync(give);
                Assert.That(await kim.AskAsync(statement).StateAsync(), Is.Null, $"{give} at {level}");
                await admin.AskAsync(take);
                Assert.That(await kim.AskAsync(statement).StateAsync(), Is.EqualTo("42501"), $"{take} at {level}");
                await kim.AskAsync("rollback");
            }
        }
    }

    [Test]
    public async Task Open_transaction_reads_roles_from_its_snapshot_but_is_authorized_by_the_current_roles()
    {
        await using WireNode node = await WireNode.OpenAsync();
        await node.ExecuteAsync("create table t (a int)");
        await using NpgsqlConnection reader = await node.Cluster.ConnectAsync();
        object? before = await reader.AskAsync("begin isolation level repeatable read; select count(*) from pg_roles");

        await node.ExecuteAsync("create role late; grant select on t to late");

        Assert.That(await reader.AskAsync("select count(*) from pg_roles"), Is.EqualTo(before));
        Assert.That(await reader.AskAsync("set role late; select has_table_privilege('t', 'select') and current_user = 'late'"), Is.True);
    }

    [TestCase(true)]
    [TestCase(false)]
    public void Membership_stored_by_an_older_version_allows_set_role_and_inherits_as_its_member_does(bool inherits)
    {
        // The members table as older versions define it, without the list of grants.
        Table released = SystemTables.Define(
            31, "members", 2, ("role", SqlTypes.Int8), ("member", SqlTypes.Int8), ("has_admin_option", SqlTypes.Boolean));
        StoredEntry stored = SecurityTables.Row(released, SqlValue.From(20_000L), SqlValue.From(20_001L), SqlValue.From(true));

        Membership read = SecurityTables.ToMemberships(SecurityTables.Members.Storage.Read(stored.Key, stored.Value), _ => inherits)
            .Single();

        Assert.That(read, Is.EqualTo(new Membership(20_000, 20_001, Role.Administrator.Oid,
            MembershipOptions.Admin | MembershipOptions.Set | (inherits ? MembershipOptions.Inherit : MembershipOptions.None))));
    }

    [Test]
    public async Task Md5_hash_is_refused_as_a_password()
    {
        await using WireNode node = await WireNode.OpenAsync();
        string hash = "md5" + new string('a', 32);

        Assert.That(await node.ExecuteAsync($"create role kim password '{hash}'").StateAsync(), Is.EqualTo("0A000"));
        Assert.That(await node.ExecuteAsync("create role kim password 'md5 is how it begins'").StateAsync(), Is.Null);
        Assert.That(await node.ExecuteAsync($"alter role kim encrypted password '{hash}'").StateAsync(), Is.EqualTo("0A000"));
    }

    [Test]
    public async Task Set_local_ends_with_its_autocommit_statement_before_it_is_reported_to_the_client()
    {
        await using WireNode node = await WireNode.OpenAsync();
        await node.ExecuteAsync("create table t (a int)");
        await using NpgsqlConnection connection = await node.Cluster.ConnectAsync();

        await connection.AskAsync("select set_config('TimeZone', 'Asia/Tokyo', true), set_config('search_path', 'pg_catalog', true)");

        Assert.That(connection.Timezone, Is.EqualTo("UTC"));
        await using NpgsqlCommand next = new("select * from t", connection);
        Assert.That(await next.PrepareAsync().StateAsync(), Is.Null);
    }

    [Test]
    public async Task Set_role_sees_a_revoke_in_a_transaction_that_has_run_DDL()
    {
        await using WireNode node = await WireNode.OpenAsync();
        await node.ExecuteAsync("create role kim login; create role admins; grant admins to kim");
        await using NpgsqlConnection kim = await node.Cluster.ConnectAsync("Username=kim");
        await kim.AskAsync("begin; create temp table scratch (a int)");
        await node.ExecuteAsync("revoke admins from kim");
        Assert.That(await kim.AskAsync("set role admins").StateAsync(), Is.EqualTo("42501"));
    }

    [Category("Slow")]
    [TestCase("create domain d as mood")]
    [TestCase("create type c as (a mood[])")]
    [TestCase("create function f(mood) returns int return 1")]
    [TestCase("create function f() returns mood return 'ok'::mood")]
    [TestCase("create table c as select 'ok'::mood")]
    [TestCase("create view v as select 'ok'::mood")]
    [TestCase("insert into t (a) values (1); select lastval()")]
    [TestCase("insert into t (a) values (1) on conflict (a) do update set a = excluded.id")]
    public async Task A_statement_needs_the_privileges_on_its_types_sequences_and_columns(string statement)
    {
        await using WireNode node = await WireNode.OpenAsync();
        await node.ExecuteAsync("""
            create role kim login; grant create on schema public to kim; create type mood as enum ('ok');
            revoke usage on type mood from public; create table t (id int generated always as identity, a int unique);
            grant insert, update, select (a) on t to kim
            """);
        await using NpgsqlConnection kim = await node.Cluster.ConnectAsync("Username=kim");
        Assert.That(await kim.AskAsync(statement).StateAsync(), Is.EqualTo("42501"));
        await node.ExecuteAsync("grant usage on type mood to kim; grant select on t, t_id_seq to kim; delete from t");
        Assert.That(await kim.AskAsync(statement).StateAsync(), Is.Null);
    }

    [TestCase("", "", "55000")]
    [TestCase("", "where secret::int = 1", "55000")]
    [TestCase("with (security_barrier)", "where secret::int = 1", "55000")]
    public async Task An_upsert_through_a_view_does_not_reach_a_hidden_row(string options, string where, string state)
    {
        await using WireNode node = await WireNode.OpenAsync();
        await node.ExecuteAsync($"""
            create role kim login; create table t (id int primary key, owner text, secret text);
            insert into t values (1, 'other', 'x'), (2, 'kim', '1');
            create view v {options} as select * from t where owner = current_user; grant select, insert, update on v to kim
            """);
        await using NpgsqlConnection kim = await node.Cluster.ConnectAsync("Username=kim");
        string upsert = $"on conflict (id) do update set owner = 'kim' {where.Replace("secret", "v.secret", StringComparison.Ordinal)}";
        Assert.That(await kim.AskAsync($"insert into v values (1, 'kim', '') {upsert}").StateAsync(), Is.EqualTo(state));
        Assert.That(await kim.AskAsync($"insert into v values (2, 'kim', '') {upsert}").StateAsync(), Is.Null);
    }
}
