using System.Buffers;
using System.Data.Common;
using ShardForge.Sql;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Types;

namespace ShardForge.Tests.Simulation;

/// <summary>Who orders, or which key is written.</summary>
/// <param name="Database">The customer's database.</param>
/// <param name="Id">The customer's id, which is also that of the tenant.</param>
/// <param name="Hash">Where the customer lies in the database's home.</param>
internal readonly record struct Customer(string Database, int Id, Slot Hash);

/// <summary>The application of a benchmark in one process. It sends the statements that Entity Framework Core would.</summary>
internal sealed class Shop(ShardForgeCluster db, Benchmark benchmark)
{
    private const int Products = 40;

    private static readonly string s_value = new('v', 100);

    private readonly Dictionary<string, Stack<ShardForgeConnection>> _idle = new(StringComparer.Ordinal);
    private readonly Statements _sql = new(benchmark.Way == Way.Placed ? "tenant_id, " : "");
    private readonly Lock _gate = new();
    private bool _hasTemplate;

    /// <summary>Returns the customers in the order of their turns.</summary>
    /// <remarks>
    /// A few dozen for each node stand for millions, so their hashes are evenly spaced, and any stretch of turns is spread evenly over
    /// them. With random ones, the busiest node would be the one that happens to get the most.
    /// </remarks>
    public static Customer[] ChooseCustomers(Benchmark benchmark, int ofEachNode)
    {
        int count = ofEachNode * benchmark.Nodes, databases = benchmark.Databases * benchmark.Nodes;
        Customer[] spaced = new Customer[count];
        ArrayBufferWriter<byte> key = new();
        for (int id = 1, missing = count; missing > 0; id++)
        {
            key.ResetWrittenCount();
            KeyEncoding.Append(key, KeyColumn.Ascending(SqlTypes.Int4), SqlValue.From(id));
            Slot hash = Slot.OfPartitionKey(benchmark.Way == Way.Keys ? System.Text.Encoding.UTF8.GetBytes(KeyOf(id)) : key.WrittenSpan);
            int place = (int)((long)hash.Value * count / Slot.Count);
            missing -= spaced[place].Id == 0 ? 1 : 0;
            spaced[place] = new(benchmark.Way == Way.Tenants ? $"tenant{place * databases / count}" : benchmark.Database, id, hash);
        }

        return [.. spaced.Index().OrderBy(static each => each.Index * 0.6180339887 % 1).Select(static each => each.Item)];
    }

    public static IEnumerable<IGrouping<string, Customer>> DatabasesOf(Benchmark benchmark, Customer[] customers) =>
        benchmark.Way == Way.Keys ? [] : customers.GroupBy(static each => each.Database, StringComparer.Ordinal);

    public static async Task<Dictionary<string, SlotRange>> FindHomesAsync(ShardForgeCluster db) => (await db.Admin.GetDatabasesAsync())
        .ToDictionary(static each => each.Name, static each => new SlotRange((ushort)each.Home.First, (ushort)each.Home.Last));

    /// <summary>Creates a database with its tables and rows.</summary>
    public async Task CreateAsync(IGrouping<string, Customer> customers)
    {
        (string database, string ids) = (customers.Key, string.Join(',', customers.Select(static each => each.Id)));
        string option = benchmark.Way is Way.Placed or Way.Unchanged ? " colocation by_parent" : "";
        string create = benchmark.Create ?? $"create database {database}{option}";
        string products = $"insert into products (name, price) select 'product ' || i, i from generate_series(1, {Products}) i";

        // Each DDL statement involves all nodes, so the many databases of the tenants are copies of one.
        bool isCopy = benchmark.Way == Way.Tenants;
        if (isCopy && !_hasTemplate)
        {
            await RunAsync(database: null, $"create database {benchmark.Database}_model");
            await RunAsync($"{benchmark.Database}_model", _sql.Tables, products);
            _hasTemplate = true;
        }

        await RunAsync(database: null, isCopy ? $"create database {database} template {benchmark.Database}_model" : create);
        if (!isCopy)
            await RunAsync(database, _sql.Tables, products);
        await RunAsync(database, $"""
            insert into customers ({_sql.Tenant}id, name, balance)
                select {_sql.Tenant}tenant_id, 'customer', 0 from unnest(array[{ids}]) tenant_id
            """);
        if (benchmark.Alter is { } alter)
            await RunAsync(database, alter);
    }

    /// <summary>Runs one transaction of the benchmark.</summary>
    public async Task ServeAsync(Customer customer, int turn)
    {
        if (benchmark.Way == Way.Keys)
        {
            await db.PutAsync(KeyOf(customer.Id), s_value);
            _ = await db.GetStringAsync(KeyOf(customer.Id)) ?? throw new InvalidOperationException("A key is missing.");
            return;
        }

        ShardForgeConnection? connection;
        lock (_gate)
        {
            _idle.TryAdd(customer.Database, []);
            _idle[customer.Database].TryPop(out connection);
        }

        connection ??= await db.Sql.ForDatabase(customer.Database).OpenConnectionAsync();
        (int id, int product) = (customer.Id, (turn * 37 % (Products - 1)) + 1);
        int price = await SendAsync(connection, new Query("select price, id, name from products where id = $1 limit 1", product));
        await using (ShardForgeDbTransaction transaction = await connection.BeginTransactionAsync())
        {
            int order = await SendAsync(connection, new Query(_sql.Charge, id, price), new Query(_sql.Order, id, price));
            await SendAsync(connection, new Query(_sql.Line, order, product, id), new Query(_sql.Line, order, product + 1, id));
            await transaction.CommitAsync();
        }

        if (await SendAsync(connection, new Query(_sql.List, id)) == 0)
            throw new InvalidOperationException("An order is missing.");
        lock (_gate)
            _idle[customer.Database].Push(connection);
    }

    private static string KeyOf(int id) => $"customers/{id}";

    private async Task RunAsync(string? database, params string[] texts)
    {
        await using ShardForgeConnection connection =
            await (database is null ? db.Sql : db.Sql.ForDatabase(database)).OpenConnectionAsync();
        foreach (string text in texts)
            await SendAsync(connection, new Query(text));
    }

    /// <returns>The first value of the last row, or zero.</returns>
    private static async Task<int> SendAsync(ShardForgeConnection connection, params Query[] queries)
    {
        await using ShardForgeBatch batch = connection.CreateBatch();
        await using ShardForgeCommand only = new(queries[0].Text, connection);
        foreach (Query query in queries)
        {
            ShardForgeBatchCommand command = new(query.Text);
            foreach (object value in query.Parameters)
                (queries.Length == 1 ? only.Parameters : command.Parameters).Add(new ShardForgeParameter(null, value));
            batch.BatchCommands.Add(command);
        }

        await using DbDataReader reader = queries.Length == 1 ? await only.ExecuteReaderAsync() : await batch.ExecuteReaderAsync();
        int last = 0;
        do
        {
            while (await reader.ReadAsync())
                last = reader.GetInt32(0);
        }
        while (await reader.NextResultAsync());
        return last;
    }

    /// <param name="tenant">The column that begins each key of a placed table, with its comma, or nothing.</param>
    private sealed class Statements(string tenant)
    {
        private const string Id = "id int generated by default as identity", Product = "product_id int not null references products";

        public string Tenant { get; } = tenant;

        public string Tables => $"""
            create table products ({Id} primary key, name text not null, price int not null);
            {Table("customers", "name text not null, balance int not null")};
            {Table("orders", $"customer_id int not null, total int not null, {Reference("customer_id", "customers")}")};
            {Table("lines", $"order_id int not null, {Product}, quantity int, {Reference("order_id", "orders")}")};
            create index on orders ({Tenant}customer_id);
            create index on lines ({Tenant}order_id);
            create index on lines (product_id)
            """;

        public string Charge { get; } = $"update customers set balance = balance + $2 where {If(tenant, "tenant_id = $1 and ")}id = $1";

        public string Order { get; } = $"insert into orders ({tenant}customer_id, total) values ({If(tenant, "$1, ")}$1, $2) returning id";

        public string Line { get; } =
            $"insert into lines ({tenant}order_id, product_id, quantity) values ({If(tenant, "$3, ")}$1, $2, $3) returning id";

        public string List { get; } =
            $"select id, customer_id, total from orders where {If(tenant, "tenant_id = $1 and ")}customer_id = $1 order by id desc limit 5";

        private static string If(string tenant, string text) => tenant.Length == 0 ? "" : text;

        private string Table(string name, string columns) => $"create table {name} ({If(Tenant, "tenant_id int, ")}{Id}, "
            + $"primary key ({Tenant}id), {columns}){If(Tenant, " with (placed_by = 'tenant_id')")}";

        private string Reference(string column, string parent) => $"foreign key ({Tenant}{column}) references {parent} on delete cascade";
    }
}
