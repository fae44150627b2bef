using Npgsql;
using ShardForge.Admin;

namespace ShardForge.Tests.Compatibility.Upgrade;

/// <summary>
/// A database with what 0.4.0 added to the stored SQL objects: homes, large values, definitions with ids, and statistics.
/// </summary>
internal static class Level5Features
{
    private const string Database = "newer";

    /// <summary>The overload and the extension come after the views, so the views are stored with the ids of what they call.</summary>
    private const string Schema = """
        create table file (id int primary key, token uuid default uuidv7(), downloads int default 0, obsolete text, content bytea,
            body text, twice int generated always as (id * 2) virtual);
        create table click (id bigint generated always as identity primary key, url text, tags int[]) with (colocation = false);
        create index by_lower_url on click (lower(url));
        insert into file (id, obsolete, content, body) select i, 'x', convert_to(repeat(md5(i::text), 1000 * i * i * i), 'utf8'),
            (select string_agg(md5((i * n)::text), '') from generate_series(1, 1000) n) from generate_series(1, 4) i;
        insert into click (url, tags) select 'Page ' || i % 10, array[i % 3] from generate_series(1, 3000) i;
        create function weigh(n bigint) returns text immutable language sql as $$ select 'bigint' $$;
        create view weighed as select id, weigh(id) as kind from file;
        create view tagged as select count(*) from click where tags @> array[1];
        create function files() returns bigint language sql return (select count(*) from file);
        create function weigh(n int) returns text immutable language sql as $$ select 'int' $$;
        create extension intarray;
        alter table file drop obsolete
        """;

    private static readonly string[] s_questions =
    [
        "select id, token, downloads, twice, octet_length(content), md5(content), md5(body) from file order by id",
        "select * from weighed order by id",
        "select *, files() from tagged",
        "select pg_get_viewdef('weighed'), pg_get_viewdef('tagged')",
        "select count(*) from pg_depend where refobjid = 'file'::regclass",
    ];

    /// <summary>Statements for today's build, in this order, with their rows or SQLSTATE.</summary>
    private static readonly (string Sql, string Answer)[] s_uses =
    [
        ("update file set downloads = 1 where id = 4 returning octet_length(content), twice", "2048000|8"),
        ("update file set id = 9, body = body || 'x' where id = 3 returning octet_length(content), length(body)", "864000|32001"),
        ("insert into file (id, content) select 5, content from file where id = 2 returning token is not null, twice", "t|10"),
        ("delete from file where id = 2; select octet_length(content) from file where id = 5", "256000"),
        ("alter function weigh(bigint) rename to measure; alter table file rename to document; select distinct kind, files() from weighed",
            "bigint|4"),
        ("alter function measure rename to weigh; alter table document rename to file; select distinct kind from weighed", "bigint"),
        ("drop function weigh(bigint)", "2BP01"),
        ("drop extension intarray; table tagged", "1000"),
    ];

    public static async Task<bool> ExistAsync(NpgsqlConnection main) =>
        await main.RunAsync($"select 1 from pg_database where datname = '{Database}'") == "1";

    public static async Task CreateAsync(int port)
    {
        await using NpgsqlConnection main = await SqlCalls.ConnectAsync(port);
        await main.RunAsync($"create database {Database}");
        await main.RunAsync("create database spread colocation false");
        await using NpgsqlConnection connection = await SqlCalls.ConnectAsync(port, database: Database);
        foreach (string sql in (string[])[Schema, "vacuum full file", "analyze"])
            await connection.RunAsync(sql);
    }

    public static async Task<List<string>> AskAsync(MixedCluster cluster, string node)
    {
        await using NpgsqlConnection connection =
            await SqlCalls.ConnectAsync(await cluster[node].FindPostgresPortAsync(), database: Database);
        List<string> answers = [];
        foreach (string question in s_questions)
            answers.Add(await connection.RunAsync(question));
        Assert.That(answers, Has.None.Empty);
        await using AdminConnection admin = await cluster.AdministerAsync(node);
        IReadOnlyList<TableOverview> tables = await admin.GetTablesAsync(Database);
        Assert.That(tables.Where(static table => table.Home is not null).Select(static table => table.Name),
            Is.EqualTo((string[])["file"]));
        answers.AddRange(tables.Select(static table => $"{table.Name}: {table.Home}"));
        answers.AddRange((await admin.GetDatabasesAsync()).Select(static database => $"{database.Name}: {database.Home}"));
        return answers;
    }

    /// <summary>Checks the statistics, which a directory keeps and a restore does not.</summary>
    public static async Task CheckStatisticsAsync(int port)
    {
        await using NpgsqlConnection connection = await SqlCalls.ConnectAsync(port, database: Database);
        Assert.That(await connection.RunAsync("select reltuples from pg_class where relname = 'click'"), Is.EqualTo("3000"));
        Assert.That(await connection.RunAsync("select n_distinct from pg_stats where attname = 'url'"), Is.EqualTo("10"));

        // This estimate comes from the statistics of the index's expression.
        Assert.That(await connection.RunAsync("explain select * from click where lower(url) = 'page 3'"), Does.Match(@"rows=300\b"));
    }

    public static async Task UseAsync(int port)
    {
        await using NpgsqlConnection connection = await SqlCalls.ConnectAsync(port, database: Database);
        foreach ((string sql, string answer) in s_uses)
            Assert.That(await connection.AnswerAsync(sql), Is.EqualTo(answer), sql);
    }
}
