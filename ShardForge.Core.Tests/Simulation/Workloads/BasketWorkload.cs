namespace ShardForge.Tests.Simulation;

/// <summary>Orders in a database with <c>colocation by_parent</c>, whose lines reference a few products that come and go.</summary>
/// <remarks>
/// Numbers come from the nodes' pools (R291), and products are held by standing locks (R292). No product's id is used twice, so a line
/// without its product stays one. Meanwhile the database and its tables are placed in other ways (R290).
/// </remarks>
internal sealed class BasketWorkload(Dice dice) : Workload
{
    private const CallKind BesideDdl = CallKind.Writes | CallKind.Sql | CallKind.MayConflict | CallKind.MayDeadlock;
    private const int Customers = 8;

    // An index that is placed apart from its rows must find the same ones as a scan does.
    private const string Problems = """
        select 'Line ' || id || ' has no product.' from lines l where not exists (select from products where id = l.product) union all
        select 'Order ' || n || ' is not found by its customer.' from orders o
            where customer is not null and id not in (select id from orders where customer = o.customer) union all
        select 'Order ' || n || ' has two lines.' from orders o where (select count(*) from lines where basket = o.id) > 1
        """;

    private readonly bool _hasTenants = dice.OneIn(3);
    private readonly string _onDelete = dice.Pick("cascade", "no action");
    private readonly Outcomes _orders = new("order"), _products = new("product");

    public override IEnumerable<Func<Client, Task>> Roles => [OrderAsync, OrderAsync, ReplaceProductAsync, MigrateAsync];

    public override async Task PrepareAsync(ShardForgeCluster db, ISqlSession sql)
    {
        if (await sql.NumberAsync("select 1 from pg_database where datname = 'baskets'") is null)
            await sql.QueryAsync("create database baskets colocation by_parent");
        await using ISqlSession shop = new AdoSession(await db.Sql.ForDatabase("baskets").OpenConnectionAsync());
        await shop.QueryAsync($"""
            create table if not exists customers (id int primary key);
            create table if not exists products (id int primary key);
            create table if not exists orders (id serial primary key, customer int references customers, n int);
            create table if not exists lines (
                basket int not null references orders, id bigserial, product int references products on delete {_onDelete},
                primary key ({(_hasTenants ? "basket, id" : "id")}));
            insert into customers select generate_series(1, {Customers}) on conflict do nothing
            """);
    }

    public override async Task CheckAsync(ShardForgeCluster db, ISqlSession sql)
    {
        await using ISqlSession shop = new AdoSession(await db.Sql.ForDatabase("baskets").OpenConnectionAsync());
        await shop.QueryAsync("set enable_seqscan = off");
        if (await shop.QueryAsync(Problems) is [[{ } problem], ..])
            Report.Fail(problem);
        _orders.Check((await shop.QueryAsync("select n from orders")).Select(static row => row[0]));
    }

    private static Task<Outcome> RunAsync(Client client, string what, CallKind kind, Func<ISqlSession, Task> work) =>
        client.CallAsync(what, kind, async token =>
        {
            await using ISqlSession sql =
                new AdoSession(await client.Db.Sql.ForDatabase("baskets").OpenConnectionAsync(token), isImpatient: true);
            await work(sql);
        });

    private int PickProduct(Client client) => _products.Acknowledged[^Math.Min(_products.Acknowledged.Count, client.Dice.Between(1, 2))];

    private async Task OrderAsync(Client client)
    {
        if (_products.Acknowledged.Count == 0)
            return;
        (int order, int product, int customer) = (_orders.Add(), PickProduct(client), client.Dice.Between(0, Customers));
        _orders[order] = await RunAsync(client, $"orders product {product}", BesideDdl | CallKind.MayViolateConstraint, async sql =>
        {
            await sql.QueryAsync("begin");
            long? id = await sql.NumberAsync("insert into orders (customer, n) values (nullif($1, 0), $2) returning id", customer, order);
            await sql.QueryAsync("insert into lines (basket, product) values ($1, $2)", (int)id!.Value, product);
            await client.LingerAsync();
            await sql.QueryAsync("commit");
        });
        if (client.LastError is { } error && ErrorJudge.CodeOf(error) == "23505")
            Report.Fail($"A number was used twice: {error.Message}");
    }

    // A product lasts for several orders, because a node asks for a standing lock only when it uses a row again.
    private async Task ReplaceProductAsync(Client client)
    {
        if (_products.Acknowledged.Count > 0)
        {
            if (!client.Dice.OneIn(8))
                return;
            int old = PickProduct(client);
            await RunAsync(client, $"deletes product {old}", BesideDdl | CallKind.MayViolateConstraint, sql => sql.RunAsync(
                new("delete from lines where product = (select id from products where id = $1)", old),
                new("delete from products where id = $1", old)));
            await client.LingerAsync();
        }

        int id = _products.Add();
        _products[id] = await RunAsync(
            client, $"inserts product {id}", BesideDdl, sql => sql.QueryAsync("insert into products values ($1)", id));
    }

    private Task MigrateAsync(Client client)
    {
        if (!client.Dice.OneIn(40))
            return Task.CompletedTask;
        string statement = client.Dice.Pick(
            "alter database baskets colocation by_parent", "alter table orders set (colocation = false)",
            "alter table orders reset (colocation)", $"alter table lines set (placed_by = '{(_hasTenants ? "basket, id" : "id")}')",
            "alter table lines reset (placed_by)");
        return RunAsync(client, $"runs {statement}", BesideDdl, sql => sql.QueryAsync(statement));
    }
}
