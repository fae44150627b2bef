namespace ShardForge.Tests.Simulation;

/// <summary>The order of ids in a database with <c>colocation by_parent</c> (R291), while a table loses and regains its pool.</summary>
internal sealed class IdWorkload(Dice dice) : Workload
{
    private const CallKind BesideDdl = CallKind.Writes | CallKind.Sql | CallKind.MayConflict | CallKind.MayDeadlock;
    private const int Parents = 6;

    // Each inserts rows under the parents $1 and $2, and then under $1 again.
    private static readonly string[] s_inserts =
    [
        "insert into children (parent) values ($1), ($2), ($1)",
        "insert into children (parent) select p from (values (3, $1), (2, $2), (1, $1)) v (n, p) order by n",
        "insert into children (parent) values ($1), ($2), ($1) on conflict do nothing",
        "insert into children values (default, $1), (nextval('children_id_seq'), $2), (default, $1)",
    ];

    private readonly string _type = dice.Pick("serial", "bigserial");
    private readonly HashSet<long> _given = [];
    private readonly Dictionary<(Client, string? Parent), long> _lastChild = [];
    private readonly List<long> _events = [];
    private long _lastRead;

    public override IEnumerable<Func<Client, Task>> Roles => [InsertAsync, InsertAsync, PublishAsync, ReadAsync, MigrateAsync];

    public override async Task PrepareAsync(ShardForgeCluster db, ISqlSession sql)
    {
        if (await sql.NumberAsync("select 1 from pg_database where datname = 'ids'") is null)
            await sql.QueryAsync("create database ids colocation by_parent");
        await using ISqlSession ids = new AdoSession(await db.Sql.ForDatabase("ids").OpenConnectionAsync());
        await ids.QueryAsync($"""
            create table if not exists parents (id int primary key);
            create table if not exists children (id {_type} primary key, parent int constraint up references parents);
            create index if not exists by_parent on children (parent);
            create table if not exists outbox (id {_type} primary key);
            insert into parents select generate_series(1, {Parents}) on conflict do nothing
            """);
    }

    public override async Task CheckAsync(ShardForgeCluster db, ISqlSession sql)
    {
        await using ISqlSession ids = new AdoSession(await db.Sql.ForDatabase("ids").OpenConnectionAsync());
        await ReadAsync(ids);
    }

    private static Task<Outcome> RunAsync(Client client, string what, Func<ISqlSession, Task> work) =>
        client.CallAsync(what, BesideDdl, async token =>
        {
            await using ISqlSession sql =
                new AdoSession(await client.Db.Sql.ForDatabase("ids").OpenConnectionAsync(token), isImpatient: true);
            await work(sql);
        });

    // A batch is one transaction. A duplicate key is an error that no fault explains.
    private Task InsertAsync(Client client)
    {
        Query[] batch = [.. Enumerable.Range(0, client.Dice.Between(1, 3)).Select(_ => client.Dice.OneIn(2)
            ? new Query("insert into children (parent) values ($1) returning id, parent", Parent())
            : new Query($"{client.Dice.Pick(s_inserts)} returning id, parent", Parent(), Parent()))];
        return RunAsync(client, $"runs {string.Join("; ", batch.Select(static each => each.Text))}", async sql =>
        {
            long previous = 0;
            foreach (string?[] row in await sql.RunAsync(batch))
            {
                (long id, long sibling) = (long.Parse(row[0]!), _lastChild.GetValueOrDefault((client, row[1])));
                if (!_given.Add(id))
                    Report.Fail($"The id {id} was given twice.");
                if (id <= previous || id <= sibling)
                    Report.Fail($"{client.Name} gets the id {id} after {previous} in its transaction, and {sibling} under that parent.");
                previous = _lastChild[(client, row[1])] = id;
            }
        });

        int Parent() => client.Dice.Between(1, Parents);
    }

    // As in PostgreSQL, the reader may pass an event only while its insert is under way.
    private Task PublishAsync(Client client) => RunAsync(client, "publishes an event", async sql =>
    {
        long before = Math.Max(_lastRead, _events.DefaultIfEmpty().Max());
        long id = (await sql.NumberAsync("insert into outbox default values returning id"))!.Value;
        if (id <= before)
            Report.Fail($"An event gets the id {id}, although {before} was committed before its insert began.");
        _events.Add(id);
    });

    private Task ReadAsync(Client client) => RunAsync(client, $"reads the events after {_lastRead}", ReadAsync);

    private async Task ReadAsync(ISqlSession sql)
    {
        long last = _lastRead;
        List<long> due = _events.FindAll(id => id > last);
        long[] read = [.. (await sql.QueryAsync("select id from outbox where id > $1", last)).Select(static row => long.Parse(row[0]!))];
        foreach (long missed in due.Except(read))
            Report.Fail($"A reader of the events after {last} misses {missed}.");
        _lastRead = Math.Max(_lastRead, read.DefaultIfEmpty().Max());
    }

    private static Task MigrateAsync(Client client)
    {
        if (!client.Dice.OneIn(40))
            return Task.CompletedTask;
        string statement = "alter table children drop constraint if exists up"
            + (client.Dice.OneIn(3) ? "" : ", add constraint up foreign key (parent) references parents");
        return RunAsync(client, $"runs {statement}", sql => sql.QueryAsync(statement));
    }
}
