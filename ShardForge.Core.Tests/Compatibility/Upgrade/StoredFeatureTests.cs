using Npgsql;

namespace ShardForge.Tests.Compatibility.Upgrade;

/// <summary>What 0.3.0 and later can store opens whole in today's build: directories, cold objects, backups and archives.</summary>
[Category("Upgrade")]
public sealed class StoredFeatureTests
{
    /// <summary>The driver gives a node of this name several disks and a cold store.</summary>
    private const string Node = "disks";

    /// <summary>From feature level 5, such a value is stored apart from its row.</summary>
    private const string LargeInsert = "insert into t (body) values (repeat('x', 100000))";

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
        insert into big select i, 1, repeat(md5((i % 7)::text), 40) from generate_series(1, 10000) i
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

    [TestCase("0.3.0", false)]
    [TestCase("0.3.0", true, Category = "Compatibility")]
    [TestCase("0.4.0", false)]
    [TestCase("0.4.0", true)]
    [TestCase("0.5.0", false)]
    [TestCase("0.5.0", true, Category = "Compatibility")]
    [TestCase("0.6.0", false)]
    [TestCase("0.6.0", true, Category = "Compatibility")]
    [TestCase("0.7.0", false)]
    [TestCase("0.7.0", true, Category = "Compatibility")]
    public async Task A_directory_opens_whole_and_can_go_back_to_the_newest_release(string version, bool isKilled)
    {
        Build release = new(version);
        (MixedCluster stored, string released) = await StoredCluster.OpenAsync(isKilled ? "disks.killed" : "disks.closed", release, [Node],
            async old =>
            {
                await CreateAsync(old[Node], release);
                await old[Node].AskAsync<bool>("compact");
                await MixedCluster.UntilAsync(async () => await old[Node].AskAsync<long>("cold") > 0, "data is cold");
                string answers = await AskAsync(old, Node);

                // This transaction is too large for memory, so the node stops with its writes staged in the shards.
                await using NpgsqlConnection open = await SqlCalls.ConnectAsync(await old[Node].FindPostgresPortAsync());
                await open.RunAsync("begin; update big set n = 7, filler = filler || 'x'");
                await old.StopAsync(Node, isKilled);
                return answers;
            });
        await using MixedCluster cluster = stored;
        await cluster.RestartAsync(Node, Build.Present);
        Assert.That(await AskAsync(cluster, Node), Is.EqualTo(WithoutTemplates(released)));
        Assert.That(await cluster[Node].AskAsync<long>("cold"), Is.Positive);
        await cluster.UntilAsync(Node, report =>
        {
            DeleteMarkerOfOldPlace(cluster, report);
            return report is { FeatureLevel: 8, Problems: [] };
        }, "is healthy at level 8");
        if (release.IsAtLeast("0.4.0"))
            await Level5Features.CheckStatisticsAsync(await cluster[Node].FindPostgresPortAsync());
        await UseAsync(cluster[Node]);
        string changed = await AskAsync(cluster, Node);

        await cluster.StopAsync(Node, isKilled);
        await cluster.RestartAsync(Node, Build.Rollback);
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
    public async Task An_upgrade_that_was_never_finished_gets_level_8_and_keeps_the_way_back_to_0_7()
    {
        int rows = 2;
        (MixedCluster stored, _) = await StoredCluster.OpenAsync("unfinished", new("0.3.0"), ["n1"], static async old =>
        {
            await old["n1"].RunAsync(
                "create table t (id serial primary key, body text); create view v as select count(*), sum(length(body)) from t");
            foreach (string version in (string[])["0.4.0", "0.5.0"])
            {
                await old.RestartAllAsync(new(version));
                await old["n1"].RunAsync(LargeInsert);
            }

            return "";
        });
        await using MixedCluster cluster = stored;
        foreach (Build build in (Build[])[Build.Present, Build.Rollback, Build.Present])
        {
            await cluster.StopAllAsync(isKilled: false);
            await cluster.RestartAsync("n1", build);
            await WriteAsync();
            Assert.That((await cluster["n1"].AskAsync<NodeReport>("status")).FeatureLevel, Is.EqualTo(8));
        }

        Assert.That(await cluster["n1"].AskAsync<bool>("finish"), Is.True);
        await cluster.UntilAsync("n1", static report => report.FeatureLevel == 9, "has feature level 9");
        await WriteAsync();

        async Task WriteAsync() =>
            Assert.That(await cluster["n1"].RunAsync($"{LargeInsert}; table v"), Is.EqualTo($"{++rows}|{rows}00000"));
    }

    [TestCase("0.3.0")]
    [TestCase("0.4.0", Category = "Compatibility")]
    [TestCase("0.5.0")]
    [TestCase("0.6.0")]
    [TestCase("0.7.0", Category = "Compatibility")]
    public async Task A_backup_and_its_archive_are_restored(string version)
    {
        Build release = new(version);
        (MixedCluster stored, string released) = await StoredCluster.OpenAsync("backup", release, ["old"], async old =>
        {
            await CreateAsync(old["old"], release);
            await old["old"].AskAsync<long>($"backup {old.DirectoryOf("store")}");
            await old["old"].AskAsync<bool>($"archive {old.DirectoryOf("store")}");
            await old["old"].RunAsync("update post set tags = '{3}' where id <= 20; delete from big where id between 100 and 200");
            string answers = await AskAsync(old, "old");
            await old.StopAsync("old");
            Directory.Delete(old.DirectoryOf("old"), recursive: true);
            return answers;
        });
        await using MixedCluster source = stored, target = await MixedCluster.StartAsync(("new", Build.Present));
        await target["new"].AskAsync<long>($"restore {source.DirectoryOf("store")}");
        Assert.That(await AskAsync(target, "new"), Is.EqualTo(WithoutTemplates(released)));
        await UseAsync(target["new"]);
    }

    // From 0.7.0 on, cold storage knows where its directory was. An unpacked one has moved, so this does what the health problem says.
    private static void DeleteMarkerOfOldPlace(MixedCluster cluster, NodeReport report)
    {
        foreach (string problem in report.Problems)
        {
            if (problem.Split("has only been moved, delete the object ") is [_, var marker])
                File.Delete(Path.Combine(cluster.DirectoryOf($"{Node}-cold"), marker.TrimEnd('.')));
        }
    }

    // The empty templates store no home. They show the one that their cluster would give them.
    private static string WithoutTemplates(string answers) => string.Join('\n', answers.Split('\n').Where(static line =>
        !line.StartsWith("template0: ", StringComparison.Ordinal) && !line.StartsWith("template1: ", StringComparison.Ordinal)));

    private static async Task CreateAsync(DriverProcess node, Build release)
    {
        int port = await node.FindPostgresPortAsync();
        await using NpgsqlConnection main = await SqlCalls.ConnectAsync(port);
        await main.RunAsync(Schema);
        await main.RunAsync("create database second");
        await using NpgsqlConnection second = await SqlCalls.ConnectAsync(port, database: "second");
        await second.RunAsync("create table post (id serial, body text); insert into post (body) values ('elsewhere')");
        if (release.IsAtLeast("0.4.0"))
            await Level5Features.CreateAsync(port);
        if (release.IsAtLeast("0.5.0"))
            await Level6Features.CreateAsync(port);
        if (release.IsAtLeast("0.7.0"))
            await Level8Features.CreateAsync(port);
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
        if (await Level8Features.ExistAsync(main))
            answers.AddRange(await Level8Features.AskAsync(port));
        return WithoutTemplates(string.Join('\n', answers));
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
        if (await Level8Features.ExistAsync(connection))
            await Level8Features.UseAsync(connection.Port);
        Assert.That(await node.AskAsync<string[]>("check"), Is.Empty);
    }
}
