using System.Data.Common;
using Dapper;
using ShardForge.Sql;

namespace ShardForge.Samples.Shop;

/// <summary>The shop as one of its servers sees it: plain SQL through Dapper, on the node in the same process.</summary>
internal sealed class Store(ShardForgeCluster node)
{
    public const int CustomerCount = 200, ProductCount = 50, StockOfEach = 100_000;

    private const string Tables = """
        create table customers (id int primary key, name text not null, city text not null);
        create table products (id int primary key, name text not null, price numeric(8,2) not null check (price > 0),
            stock int not null check (stock >= 0));
        create table orders (id bigint generated always as identity primary key, reference uuid not null unique,
            customer_id int not null references customers, placed_at timestamptz not null default now());
        create table order_lines (order_id bigint references orders on delete cascade, product_id int references products,
            quantity int not null, price numeric(8,2) not null, primary key (order_id, product_id));
        create table payments (reference uuid primary key, amount numeric(8,2) not null);
        create table migrations (name text primary key);
        """;

    /// <summary>Whether this server has noticed <see cref="Migration.PricesInCents"/>.</summary>
    private volatile bool _hasCents;

    public async Task OpenAsync()
    {
        await using DbConnection connection = await node.Sql.OpenConnectionAsync();
        await connection.ExecuteAsync(Tables);
        await connection.ExecuteAsync(
            "insert into customers select i, 'customer ' || i, (array['Oslo', 'Porto', 'Turin'])[i % 3 + 1] from generate_series(1, @count) i",
            new { count = CustomerCount });
        await connection.ExecuteAsync("insert into products select i, 'product ' || i, i + 0.99, @stock from generate_series(1, @count) i",
            new { stock = StockOfEach, count = ProductCount });
    }

    /// <summary>Writes an order with its two lines and its payment in one transaction.</summary>
    public async Task PlaceAsync(Order order)
    {
        bool hasCents = _hasCents;
        try
        {
            await PlaceAsync(order, hasCents);
        }
        catch (ShardForgeSqlException error) when (error.SqlState == "42703" && !hasCents)
        {
            // The old column is gone, and the transaction was rolled back.
            _hasCents = true;
            await PlaceAsync(order, hasCents: true);
        }
    }

    /// <summary>Reads the orders that have both their lines and a payment of the right amount.</summary>
    public async Task<IReadOnlySet<Order>> ReadWholeOrdersAsync()
    {
        await using DbConnection connection = await node.Sql.OpenConnectionAsync();
        return (await connection.QueryAsync<Order>("""
            select o.reference, o.customer_id as customer, min(l.product_id) as product, min(l.quantity) as quantity
            from orders o join order_lines l on l.order_id = o.id join payments p using (reference)
            group by o.reference, o.customer_id, p.amount having count(*) = 2 and sum(l.quantity * l.cents) = p.amount * 100
            """)).ToHashSet();
    }

    public async Task<IReadOnlyList<(string City, long Orders, decimal Revenue)>> ReportAsync()
    {
        await using DbConnection connection = await node.Sql.OpenConnectionAsync();
        return [.. await connection.QueryAsync<(string, long, decimal)>("""
            select c.city, count(distinct o.id), round(sum(l.quantity * l.cents) / 100, 2)
            from customers c join orders o on o.customer_id = c.id join order_lines l on l.order_id = o.id
            group by c.city order by 3 desc
            """)];
    }

    /// <summary>
    /// Counts the pieces taken from stock, the pieces ordered, and the orders. The first two are equal if no write was lost.
    /// </summary>
    public async Task<(long Gone, long Ordered, long Orders)> CountAsync()
    {
        await using DbConnection connection = await node.Sql.OpenConnectionAsync();
        return await connection.QuerySingleAsync<(long, long, long)>(
            "select (select sum(@stock - stock) from products), (select coalesce(sum(quantity), 0) from order_lines), (select count(*) from orders)",
            new { stock = StockOfEach });
    }

    private async Task PlaceAsync(Order order, bool hasCents)
    {
        (string column, string value) = hasCents ? ("cents", "@price * 100") : ("price", "@price");
        await using DbConnection connection = await node.Sql.OpenConnectionAsync();
        await using DbTransaction transaction = await connection.BeginTransactionAsync();
        long id = await connection.ExecuteScalarAsync<long>(
            "insert into orders (reference, customer_id) values (@Reference, @Customer) returning id", order, transaction);
        decimal amount = 0;
        foreach (int product in (int[])[order.Product, order.Product + 1])
        {
            decimal price = await connection.ExecuteScalarAsync<decimal>(
                "update products set stock = stock - @Quantity where id = @product returning price",
                new { order.Quantity, product }, transaction);
            await connection.ExecuteAsync(
                $"insert into order_lines (order_id, product_id, quantity, {column}) values (@id, @product, @Quantity, {value})",
                new { id, product, order.Quantity, price }, transaction);
            amount += order.Quantity * price;
        }

        await connection.ExecuteAsync("insert into payments values (@Reference, @amount)", new { order.Reference, amount }, transaction);
        await transaction.CommitAsync();
    }
}
