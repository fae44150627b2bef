using System.Runtime.Versioning;
using ShardForge.Benchmarks.Sql.Servers;
using ShardForge.Follow;

namespace ShardForge.Tests.Follow;

/// <summary>What is checked before anything changes, and what the command tells.</summary>
public sealed class CheckTests() : FollowTest("18", Servers.Node)
{
    private const string Objects = "select (select count(*) from pg_class), (select count(*) from pg_namespace), count(*) from pg_type";

    [Test]
    public async Task A_failed_check_lists_all_problems_and_changes_nothing()
    {
        using PostgresPeer postgres = Servers.StartPostgres("18", "wal_level=replica", "max_replication_slots=1");
        Source = Database.Of(postgres);
        await Source.RunAsync("""
            create role app; create table fine (id int primary key); alter table fine owner to app; create table keyless (a int);
            create table late (id int primary key deferrable); create table cards (id int primary key, address gtsvector);
            create index on cards ((address is null)); create table computed (a int, b int generated always as (a) virtual);
            alter table computed replica identity full; select lo_create(0)
            """);
        string before = await Target.RunAsync(Objects) + await Source.RunAsync(Objects);
        await using ToolProcess tool = ToolProcess.Follow(Source, Target);
        Assert.That(await tool.WaitForExitAsync(), Is.EqualTo(1), tool.Output);
        foreach (string problem in (string[])["wal_level = replica", "max_replication_slots", "public.keyless would fail", "gtsvector",
            "public.late would fail", "public.computed would fail", "lacks the role app", "large objects", "nothing was changed"])
        {
            Assert.That(tool.Output, Does.Contain(problem), tool.Output);
        }

        Assert.That(await Target.RunAsync(Objects) + await Source.RunAsync(Objects), Is.EqualTo(before));
        Assert.That(await Source.ListLeftoversAsync(), Is.Empty);
    }

    [Test]
    [Platform(Exclude = "Win")]
    public async Task A_source_is_followed_over_a_Unix_socket()
    {
        using PostgresPeer postgres = Servers.StartPostgres("18");
        Source = Database.Of(postgres);
        string address = $"Host={Path.GetDirectoryName(postgres.Data)};Port={postgres.Port};Username=bench;Database=postgres";
        await OnBothAsync("create table t (id int primary key)");
        await Source.RunAsync("insert into t values (1)");
        Follower follower = new(new() { Source = address, Target = Target.ConnectionString, PgDump = Servers.PgDump, Log = Log.Enqueue });
        Assert.That(await CatchUpAsync(follower), Is.EqualTo("public.t"));
    }

    [Test]
    public async Task The_source_needs_no_superuser_and_missing_privileges_are_named()
    {
        Database admin = Source;
        await admin.RunAsync("""
            create role mover login; create table t (id serial primary key); insert into t values (1);
            alter table t enable row level security
            """);
        await Target.RunAsync("create table t (id serial primary key); alter table t enable row level security");
        Source = admin with { User = "mover" };
        Assert.That(await ProblemsOfAsync(() => Follow().CatchUpAsync(Token)), Does.Contain("REPLICATION").And.Contain("CREATE")
            .And.Contain("must own public.t").And.Contain("may not read public.t_id_seq").And.Contain("BYPASSRLS"));
        await admin.RunAsync($"alter role mover replication; grant create on database {admin.Name} to mover; alter table t owner to mover");
        await Target.RunAsync("create role mover");
        await CatchUpAsync();
        await Follow().FinishAsync(cancellationToken: Token);
        Assert.That(await Source.ListLeftoversAsync(), Is.Empty);
    }

    [Test]
    public async Task Tables_that_migrations_have_made_are_used_and_their_own_rows_are_deleted_only_on_request()
    {
        await OnBothAsync("create table versions (id text primary key); insert into versions values ('1')");
        await Source.RunAsync("create table t (id int primary key, name text, card macaddr8); insert into t values (1, 'a', null)");
        await Target.RunAsync("create table t (card text, name text, id int primary key); insert into t values (null, 'own', 2)");
        Assert.That(await ProblemsOfAsync(() => Follow().CatchUpAsync(Token)),
            Does.Contain("public.t has rows of its own").And.Not.Contain("versions"));
        await Follow(overwrite: true, accept: true).CatchUpAsync(Token);

        await OnBothAsync("insert into versions values ('2')");
        await Source.RunAsync("insert into t values (3, 'c', '08:00:2b:01:02:03:04:05')");
        await Follow().FinishAsync(cancellationToken: Token);
        Assert.That(await Target.RunAsync("select * from t order by id"), Is.EqualTo("|a|1\n08:00:2b:01:02:03:04:05|c|3"));

        // A supervisor that restarts the same command must not replace what the application has written since.
        await Target.RunAsync("insert into t (id) values (4)");
        await Follow(overwrite: true).RunAsync(Token);
        Assert.That(await Target.RunAsync("select count(*) from t"), Is.EqualTo("3"));
    }

    [Test]
    public async Task A_database_follows_neither_itself_nor_its_follower_nor_a_second_source()
    {
        await Source.RunAsync("create table t (id int primary key)");
        Database first = Source;
        Target = Source;
        Assert.That(await ProblemsOfAsync(() => Follow(overwrite: true).CatchUpAsync(Token)), Does.Contain("the same database"));
        Target = await Servers.CreateAsync("18");
        await CatchUpAsync();
        Assert.That(await ProblemsOfAsync(() => Follow(isReverse: true).CatchUpAsync(Token)),
            Does.Contain("The source follows the target"));
        Source = await Servers.CreateAsync("18");
        Assert.That(() => Follow().CatchUpAsync(Token), Throws.InstanceOf<FollowException>().With.Message.Contain("another database"));
        Assert.That(() => Follow().AbandonAsync(false, Token), Throws.InstanceOf<FollowException>());
        Source = first;
        await CatchUpAsync();
    }

    [Test]
    [UnsupportedOSPlatform("windows")]
    public async Task No_password_is_in_the_output_or_in_the_arguments_of_pg_dump()
    {
        DirectoryInfo folder = Directory.CreateTempSubdirectory();
        string script = Path.Combine(folder.FullName, "pg_dump");
        await File.WriteAllTextAsync(script, $"#!/bin/sh\necho \"$@\" > \"$0.arguments\"\nexec '{Servers.PgDump}' \"$@\"\n");
        File.SetUnixFileMode(script, UnixFileMode.UserRead | UnixFileMode.UserExecute);

        // The node asks for the password.
        (Source, Target) = (Target, Source);
        await Source.RunAsync("create table t (id int primary key)");
        string port = Source.Hosts.Split(':')[1];
        (int Code, string[] Arguments)[] calls =
        [
            (0, ["check", "--from", $"host=127.0.0.1 port={port} user=shardforge password='{Database.Password}' dbname={Source.Name}"]),
            (0, ["check", "--from", Source.ConnectionString.ToLowerInvariant().Replace("utc", "UTC")]),
            (0, ["check", "--from", $"host=127.0.0.1,127.0.0.1 port={port},{port} user=shardforge password='{Database.Password}' "
                + $"dbname={Source.Name} target_session_attrs=read-write keepalives=1"]),
            (2, ["check", "--from", $"{Source.Address}&password=wrong-c0rrect"]),
            (64, ["check", "--from", $"{Source.Address}&colour=red"]),
            (64, ["check", "--from", "Host=127.0.0.1;Password=a;c0rrect=b"]),
            (64, [Source.Address]),
            (64, [Source.ConnectionString]),
        ];
        foreach ((int code, string[] arguments) in calls)
        {
            await using ToolProcess tool = ToolProcess.Start(["follow", .. arguments, "--to", Target.Address, "--pg-dump", script], []);
            Assert.That(await tool.WaitForExitAsync(), Is.EqualTo(code), tool.Output);
            Assert.That(tool.Output + await File.ReadAllTextAsync($"{script}.arguments"), Does.Not.Contain("c0rrect"));
        }

        folder.Delete(recursive: true);
    }
}
