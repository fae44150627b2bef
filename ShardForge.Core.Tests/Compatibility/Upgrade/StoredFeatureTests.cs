using Npgsql;

namespace ShardForge.Tests.Compatibility.Upgrade;

/// <summary>What 0.3.0 and later can store opens whole in today's build: directories, cold objects, backups and archives.</summary>
[Category("Upgrade")]
public sealed class StoredFeatureTests
{
    /// <summary>The driver gives a node of this name several disks and a cold store.</summary>
    private const string Node = "disks";

    private const string Schema = """
        create extension pg_trgm; create extension citext; create extension btree_gist;
        create table post (id serial primary key, author citext, title text, tags int[], facts jsonb,
            words tsvector generated always as (to_tsvector('english', title)) stored);
        create index on post using gin (tags); create index on post using gin (words); create index on post using gin (facts);
        create index on post using gin (title gin_trgm_ops); create unique index on post (lower(title));
        create table audit (post int, action text);
        create function note() returns trigger language plpgsql as $$ begin insert into audit values (new.id, tg_op); return new; end $$;
        create trigger noted after insert or update on post for each row execute function note();
        create table reading (day date, n int, primary key (day, n)) partition by range (day);
        create table reading_old partition of reading for values from (minvalue) to ('2025-01-01');
        create table reading_new partition of reading default;
        create table booking (room int, during int4range, exclude using gist (room with =, during with &&));
        create table big (id int primary key, n int, filler text);
        create role ann login; grant select on post to ann;
        alter table post enable row level security; create policy own on post using (author = current_user::citext);
        insert into post (author, title, tags, facts) select case when i % 10 = 0 then 'ANN' else 'bob' end, 'running cats ' || i,
            array[i % 7, 100 + i], jsonb_build_object('n', i % 5) from generate_series(1, 300) i;
        insert into reading select date '2024-12-01' + i, i from generate_series(1, 100) i;
        insert into booking values (1, '[1,5)');
        insert into big select i, 1, repeat(md5(i::text), 40) from generate_series(1, 10000) i
        """;

    private const string Questions = """
        select count(*), sum(id) from post where tags @> '{3}'; select count(*) from post where words @@ 'run & cat';
        select count(*) from post where facts @> '{"n": 2}'; select id from post where title like '%cats 29_' order by id;
        select id from post where lower(title) = 'running cats 7'; select action, count(*) from audit group by 1 order by 1;
        select tableoid::regclass::text, count(*) from reading group by 1 order by 1; select * from booking;
        select count(*), sum(n), sum(length(filler)) from big; set role ann; select count(*) from post; reset role
        """;

    /// <summary>Statements for today's build, in this order, with their rows or SQLSTATE.</summary>
    private static readonly (string Sql, string Answer)[] s_uses =
    [
        ("insert into post (title, tags) values ('new dogs', '{-1}'); select count(*) from audit where post > 300", "1"),
        ("select title from post where tags @> '{-1}' and words @@ 'dog'", "new dogs"),
        ("insert into post (title) values ('Running Cats 7')", "23505"),
        ("insert into booking values (1, '[4,6)')", "23P01"),
        ("update reading set day = '2030-01-01' where n = 1 returning tableoid::regclass::text", "reading_new"),
        ("update big set n = n + 1 where id in (1, 9000) returning n", "2 2"),
    ];

    [TestCase(nameof(Build.Release03), false)]
    [TestCase(nameof(Build.Release03), true, Category = "Compatibility")]
    [TestCase(nameof(Build.Release04), false)]
    [TestCase(nameof(Build.Release04), true)]
    [TestCase(nameof(Build.Release05), false)]
    [TestCase(nameof(Build.Release05), true, Category = "Compatibility")]
    public async Task A_directory_opens_whole_and_can_go_back_to_0_5(string name, bool isKilled)
    {
        Build release = Enum.Parse<Build>(name);
        await using MixedCluster cluster = await MixedCluster.StartAsync((Node, release));
        await CreateAsync(cluster[Node], release);
        await cluster[Node].AskAsync<bool>("compact");
        await MixedCluster.UntilAsync(async () => await cluster[Node].AskAsync<long>("cold") > 0, "data is cold");
        string released = await AskAsync(cluster, Node);

        // This transaction is too large for memory, so the node stops with its writes staged in the shards.
        await using (NpgsqlConnection open = await SqlCalls.ConnectAsync(await cluster[Node].FindPostgresPortAsync()))
        {
            await open.RunAsync("begin; update big set n = 7, filler = filler || 'x'");
            await cluster.StopAsync(Node, isKilled);
        }

        await cluster.RestartAsync(Node, Builds.ProgramOf(release));
        Assert.That(await AskAsync(cluster, Node), Is.EqualTo(released));
        Assert.That(await cluster[Node].AskAsync<long>("cold"), Is.Positive);
        await cluster.UntilAsync(Node, static report => report is { FeatureLevel: 6, Problems: [] }, "is healthy at level 6");
        if (release >= Build.Release04)
            await Level5Features.CheckStatisticsAsync(await cluster[Node].FindPostgresPortAsync());
        await UseAsync(cluster[Node]);
        string changed = await AskAsync(cluster, Node);

        await cluster.StopAsync(Node, isKilled);
        await cluster.RestartAsync(Node, Build.Release05);
        Assert.That(await AskAsync(cluster, Node), Is.EqualTo(changed), "after the rollback");

        await cluster.StopAsync(Node);
        await cluster.RestartAsync(Node, Build.Present);
        Assert.That(await cluster[Node].AskAsync<bool>("finish"), Is.True);
        await cluster.StopAsync(Node, isKilled);
        await cluster.RestartAsync(Node, Build.Present);
        Assert.That(await AskAsync(cluster, Node), Is.EqualTo(changed), "after the upgrade is finished");
    }

    [Test]
    [Category("Compatibility")]
    public async Task An_upgrade_that_was_never_finished_gets_level_6_and_keeps_the_way_back_to_0_5()
    {
        await using MixedCluster cluster = await MixedCluster.StartAsync(("n1", Build.Release03));
        await cluster["n1"].RunAsync(
            "create table t (id serial primary key, body text); create view v as select count(*), sum(length(body)) from t");
        int rows = 0;
        foreach ((Build build, int level) in ((Build, int)[])
            [(Build.Release04, 4), (Build.Release05, 5), (Build.Present, 6), (Build.Release05, 6), (Build.Present, 6)])
        {
            await cluster.RestartAllAsync(build);
            await WriteAsync();
            NodeReport report = await cluster["n1"].AskAsync<NodeReport>("status");
            Assert.That(report.FeatureLevel, level < 5 ? Is.LessThan(5) : Is.EqualTo(level));
        }

        Assert.That(await cluster["n1"].AskAsync<bool>("finish"), Is.True);
        await cluster.UntilAsync("n1", static report => report.FeatureLevel == 7, "has feature level 7");
        await WriteAsync();

        // From feature level 5, such a value is stored apart from its row.
        async Task WriteAsync() => Assert.That(
            await cluster["n1"].RunAsync("insert into t (body) values (repeat('x', 100000)); table v"),
            Is.EqualTo($"{++rows}|{rows}00000"));
    }

    [TestCase(nameof(Build.Release03))]
    [TestCase(nameof(Build.Release04), Category = "Compatibility")]
    [TestCase(nameof(Build.Release05), Category = "Compatibility")]
    public async Task A_backup_and_its_archive_are_restored(string name)
    {
        Build release = Enum.Parse<Build>(name);
        await using MixedCluster source = await MixedCluster.StartAsync(("old", release));
        string store = source.DirectoryOf("store");
        await CreateAsync(source["old"], release);
        await source["old"].AskAsync<long>($"backup {store}");
        await source["old"].AskAsync<bool>($"archive {store}");
        await using (NpgsqlConnection old = await SqlCalls.ConnectAsync(await source["old"].FindPostgresPortAsync()))
            await old.RunAsync("update post set tags = '{3}' where id <= 20; delete from big where id between 100 and 200");
        string released = await AskAsync(source, "old");
        await source.StopAsync("old");

        await using MixedCluster target = await MixedCluster.StartAsync(("new", Build.Present));
        await target["new"].AskAsync<long>($"restore {store}");
        Assert.That(await AskAsync(target, "new"), Is.EqualTo(released));
        await UseAsync(target["new"]);
    }

    private static async Task CreateAsync(DriverProcess node, Build release)
    {
        int port = await node.FindPostgresPortAsync();
        await using NpgsqlConnection main = await SqlCalls.ConnectAsync(port);
        await main.RunAsync(Schema);
        await main.RunAsync("create database second");
        await using NpgsqlConnection second = await SqlCalls.ConnectAsync(port, database: "second");
        await second.RunAsync("create table post (id serial, body text); insert into post (body) values ('elsewhere')");
        if (release >= Build.Release04)
            await Level5Features.CreateAsync(port);
        if (release >= Build.Release05)
            await Level6Features.CreateAsync(port);
    }

    private static async Task<string> AskAsync(MixedCluster cluster, string node)
    {
        int port = await cluster[node].FindPostgresPortAsync();
        await using NpgsqlConnection main = await SqlCalls.ConnectAsync(port), second = await SqlCalls.ConnectAsync(port, database: "second");
        List<string> answers = [await second.RunAsync("select * from post")];
        foreach (string question in Questions.Split(';'))
            answers.Add(await main.RunAsync(question));
        Assert.That(answers.Count(static answer => answer.Length == 0), Is.EqualTo(2), "Only SET and RESET return no row.");
        if (await Level5Features.ExistAsync(main))
            answers.AddRange(await Level5Features.AskAsync(cluster, node));
        if (await Level6Features.ExistAsync(main))
            answers.AddRange(await Level6Features.AskAsync(port));
        return string.Join('\n', answers);
    }

    private static async Task UseAsync(DriverProcess node)
    {
        await using NpgsqlConnection connection = await SqlCalls.ConnectAsync(await node.FindPostgresPortAsync());
        foreach ((string sql, string answer) in s_uses)
            Assert.That(await connection.AnswerAsync(sql), Is.EqualTo(answer), sql);
        if (await Level5Features.ExistAsync(connection))
            await Level5Features.UseAsync(connection.Port);
        if (await Level6Features.ExistAsync(connection))
            await Level6Features.UseAsync(connection.Port);
        Assert.That(await node.AskAsync<string[]>("check"), Is.Empty);
    }
}
