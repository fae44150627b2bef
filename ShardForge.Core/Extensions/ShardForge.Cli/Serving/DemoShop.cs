using System.Data.Common;
using ShardForge.Admin;

namespace ShardForge.Cli.Serving;

/// <summary>The sample tables of <c>demo</c>, and a load of about twenty statements a second for each node.</summary>
internal static class DemoShop
{
    private const int Customers = 500, Products = 100;

    private static readonly TimeSpan s_pause = TimeSpan.FromMilliseconds(50);

    public static async Task CreateAsync(ShardForgeCluster node, TimeProvider time, CancellationToken cancellationToken)
    {
        for (bool isDone = false; !isDone;)
        {
            try
            {
                await FillAsync(node, cancellationToken);
                isDone = true;
            }
            catch (DbException error) when (error.IsTransient)
            {
                // A leader has changed, and the transaction was rolled back.
                await Task.Delay(s_pause, time, cancellationToken);
            }
        }
    }

    private static async Task FillAsync(ShardForgeCluster node, CancellationToken cancellationToken)
    {
        await using IAdminSqlSession session = await node.Admin.OpenSqlAsync(database: null, cancellationToken);
        await session.RunAsync($"""
            create table customers (id int primary key, name text not null, city text not null);
            create table products (id int primary key, name text not null unique, price numeric(8, 2) not null check (price > 0));
            create table orders (
                id bigint generated always as identity primary key,
                customer_id int not null references customers,
                product_id int not null references products,
                quantity int not null,
                placed_at timestamptz not null default now());
            create index orders_by_customer on orders (customer_id);
            insert into customers select n, 'Customer ' || n, (array['Lisbon', 'Oslo', 'Kyoto', 'Lima', 'Accra'])[1 + n % 5]
                from generate_series(1, {Customers}) n;
            insert into products select n, 'Product ' || n, 4.99 + n * 7 % 90 from generate_series(1, {Products}) n;
            insert into orders (customer_id, product_id, quantity) select 1 + n * 13 % {Customers}, 1 + n * 7 % {Products}, 1 + n % 3
                from generate_series(1, 1000) n
            """, cancellationToken).CountAsync(cancellationToken);
    }

    /// <summary>Runs statements until it is cancelled.</summary>
    public static async Task RunAsync(ShardForgeCluster node, Random random, TimeProvider time, CancellationToken cancellationToken)
    {
        await using IAdminSqlSession session = await node.Admin.OpenSqlAsync(database: null, cancellationToken);
        while (true)
        {
            await Task.Delay(s_pause, time, cancellationToken);
            try
            {
                await session.RunAsync(NextStatement(random), cancellationToken).CountAsync(cancellationToken);
            }
            catch (Exception error) when (error is DbException or ShardForgeException)
            {
                // The user may drop a table or remove a node. The failures then show in the console's graphs.
            }
        }
    }

    private static string NextStatement(Random random)
    {
        int customer = random.Next(1, Customers + 1), product = random.Next(1, Products + 1);
        return random.Next(100) switch
        {
            < 45 => $"select name, price from products where id = {product}",
            < 75 => $"select p.name, o.quantity from orders o join products p on p.id = o.product_id where o.customer_id = {customer}",
            < 93 => $"insert into orders (customer_id, product_id, quantity) values ({customer}, {product}, 1)",
            < 98 => $"update products set price = price + 0.01 where id = {product}",
            _ => $"delete from orders where customer_id = {customer}",
        };
    }
}
