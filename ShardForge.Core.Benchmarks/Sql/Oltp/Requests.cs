using System.Data.Common;

namespace ShardForge.Benchmarks.Sql.Oltp;

/// <summary>A job queue, and the kinds of request that web applications send most.</summary>
internal static class Requests
{
    private const int Authors = 2_000, PostsOfAuthor = 10, Products = 1_000, PageRows = 20, LinesOfPurchase = 5, Backlog = 100;

    public static IEnumerable<IWorkload> All =>
    [
        new ClientWorkload("queue", "queue", LoadQueue, WorkOnJob, static client =>
        {
            client.Require("that each job runs once", "select count(*) from job where attempts <> case state when 'new' then 0 else 1 end");
            client.Require("that a job was done for each new one", $"select count(*) - {Backlog} from job where state = 'new'");
        }),
        new ClientWorkload("by-index", "shop", LoadShop, static client => Expect(PostsOfAuthor,
            client.Query("select id, title, score from post where author_id = $1", client.Between(1, Authors)))),
        new ClientWorkload("page", "shop", LoadShop, static client => Expect(PageRows, client.Query(
            $"select id, name, (select count(*) from post where author_id = a.id) from author a where id > $1 order by id limit {PageRows}",
            client.Between(0, Authors - PageRows)))),
        new ClientWorkload("children", "shop", LoadShop, Purchase, static client => client.Require("that purchases are whole",
            $"select count(*) - {LinesOfPurchase} * (select count(*) from purchase) from purchase_line")),
    ];

    private static void Expect(int count, List<object[]> rows)
    {
        if (rows.Count != count)
            throw new InvalidOperationException($"A query has returned {rows.Count} rows instead of {count}.");
    }

    private static void LoadQueue(Client client) => client.Script($$"""
        create table job (id bigint generated always as identity primary key, state text not null default 'new',
            attempts int not null default 0, payload jsonb not null, created timestamptz not null default now());
        create index on job (id) where state = 'new';
        insert into job (payload) select '{}' from generate_series(1, {{Backlog}})
        """);

    private static void WorkOnJob(Client client)
    {
        client.Change("insert into job (payload) values (jsonb_build_object('user', $1))", client.Between(1, Authors));
        using DbTransaction transaction = client.Begin();
        object id = client.Query("select id, payload from job where state = 'new' order by id limit 1 for update skip locked")[0][0];
        client.Change("update job set state = 'done', attempts = attempts + 1 where id = $1", id);
        transaction.Commit();
    }

    private static void LoadShop(Client client) => client.Script($"""
        create table author (id int primary key, name text not null);
        create table product (id int primary key, price numeric(8, 2) not null);
        create table post (id int primary key, author_id int not null, title text not null, score int not null);
        insert into author select i, 'author ' || i from generate_series(1, {Authors}) i;
        insert into product select i, i % 100 + 0.99 from generate_series(1, {Products}) i;
        insert into post select i, 1 + i % {Authors}, md5(i::text), i % 7 from generate_series(1, {Authors * PostsOfAuthor}) i;
        create index on post (author_id);
        create table purchase (id bigint generated always as identity primary key, author_id int not null references author,
            created timestamptz not null default now());
        create table purchase_line (id bigint generated always as identity primary key, purchase_id bigint not null references purchase,
            product_id int not null references product, quantity int not null);
        create index on purchase (author_id);
        create index on purchase_line (purchase_id)
        """);

    private static void Purchase(Client client)
    {
        using DbTransaction transaction = client.Begin();
        object id = client.Query("insert into purchase (author_id) values ($1) returning id", client.Between(1, Authors))[0][0];
        client.Batch("insert into purchase_line (purchase_id, product_id, quantity) values ($1, $2, $3)",
            Enumerable.Range(1, LinesOfPurchase).Select(quantity => new[] { id, client.Between(1, Products), quantity }));
        transaction.Commit();
    }
}
