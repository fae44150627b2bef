using Npgsql;

namespace ShardForge.Tests.Compatibility.Upgrade;

/// <summary>A database with what 0.5.0 added to the stored SQL objects: vectors, their indexes, and publications.</summary>
internal static class Level6Features
{
    private const string Database = "vectors";

    /// <summary>The points are a grid of 50 by 40, which is enough for the lists of an index to split.</summary>
    private const string Schema = """
        create extension vector;
        create table point (id int primary key, label text not null unique, place vector(3), rough halfvec(3));
        create index by_place on point using hnsw (place vector_l2_ops);
        insert into point select i, 'p' || i, array[i % 50, i / 50, 1], array[i % 50, i / 50, 1] from generate_series(0, 1999) i;
        create index by_rough on point using ivfflat (rough halfvec_l2_ops) where rough is not null;
        create table unkeyed (n int);
        alter table point replica identity using index point_label_key;
        create schema shop; create table shop.item (n int); alter table shop.item replica identity full;
        create publication points for table point, unkeyed with (publish = 'insert, update');
        create publication shops for tables in schema shop with (publish_via_partition_root);
        create publication additions for all tables with (publish = 'insert')
        """;

    private const string Nearest = "select id from point order by place <-> '[10.1,20.3,1]' limit 3";
    private const string NearestRough = "select id from point where rough is not null order by rough <-> '[30.25,5.375,1]' limit 2";

    private static readonly string[] s_questions =
    [
        Nearest,
        NearestRough,
        "select count(*), sum(place), sum(rough::vector) from point",
        "select indexdef from pg_indexes where tablename = 'point' order by 1",
        "select pubname, puballtables, pubinsert, pubupdate, pubdelete, pubtruncate, pubviaroot from pg_publication order by 1",
        "select pubname, schemaname, tablename from pg_publication_tables order by 1, 2, 3",
        "select relname, relreplident from pg_class where relname in ('point', 'item') order by 1",
    ];

    /// <summary>Statements for today's build, in this order, with their rows or SQLSTATE.</summary>
    private static readonly (string Sql, string Answer)[] s_uses =
    [
        (Nearest, "7 1010 1060"),
        (NearestRough, "280 330"),
        ($"insert into point values (5000, 'new', '[10.1,20.3,1]', '[30.25,5.375,1]'); {Nearest}; {NearestRough}",
            "5000 7 1010 5000 280"),
        ($"delete from point where id = 1010; {Nearest}", "5000 7 1060"),
        ("insert into unkeyed values (1); update unkeyed set n = 2", "55000"),
        ("alter publication points drop table unkeyed; select tablename from pg_publication_tables where pubname = 'points'", "point"),
    ];

    public static async Task<bool> ExistAsync(NpgsqlConnection main) =>
        await main.RunAsync($"select 1 from pg_database where datname = '{Database}'") == "1";

    public static async Task CreateAsync(int port)
    {
        await using NpgsqlConnection main = await SqlCalls.ConnectAsync(port);
        await main.RunAsync($"create database {Database}");
        await using NpgsqlConnection connection = await SqlCalls.ConnectAsync(port, database: Database);
        await connection.RunAsync(Schema);
        await connection.RunAsync("update point set place = '[10,20.25,1]' where id = 7; delete from point where id between 100 and 199");
    }

    public static async Task<List<string>> AskAsync(int port)
    {
        await using NpgsqlConnection connection = await SqlCalls.ConnectAsync(port, database: Database);
        foreach (string search in (string[])[Nearest, NearestRough])
            Assert.That(await connection.RunAsync($"explain {search}"), Does.Contain("Vector Index Scan"));
        List<string> answers = [];
        foreach (string question in s_questions)
            answers.Add(await connection.RunAsync(question));
        Assert.That(answers, Has.None.Empty);
        return answers;
    }

    public static async Task UseAsync(int port)
    {
        await using NpgsqlConnection connection = await SqlCalls.ConnectAsync(port, database: Database);
        foreach ((string sql, string answer) in s_uses)
            Assert.That(await connection.AnswerAsync(sql), Is.EqualTo(answer), sql);
    }
}
