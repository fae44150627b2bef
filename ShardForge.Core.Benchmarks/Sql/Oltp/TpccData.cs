namespace ShardForge.Benchmarks.Sql.Oltp;

/// <summary>TPC-C's tables (clause 1.3), their initial rows (4.3) and the consistency conditions (3.3.2).</summary>
/// <param name="warehouses">The number of warehouses.</param>
/// <param name="scale">The share of the specified 100,000 items, and of the 3,000 customers and orders in each district.</param>
internal sealed class TpccData(int warehouses, double scale)
{
    public const int Districts = 10;

    private const string Address =
        "{0}_street_1 varchar(20), {0}_street_2 varchar(20), {0}_city varchar(20), {0}_state char(2), {0}_zip char(9)";
    private const string Loaded = "2026-01-01 00:00:00";

    // The constants C of NURand for last names. Those of the load and of the run must differ by 65 to 119 (2.1.6.1).
    private const int NameAtLoad = 57, NameAtRun = 157;

    private static readonly string[] s_syllables = ["BAR", "OUGHT", "ABLE", "PRI", "PRES", "ESE", "ANTI", "CALLY", "ATION", "EING"];

    private static readonly (int Number, string Violations)[] s_conditions =
    [
        (1, "warehouse where w_ytd <> (select sum(d_ytd) from district where d_w_id = w_id)"),
        (2, """
            district where d_next_o_id - 1 <> (select max(o_id) from orders where o_w_id = d_w_id and o_d_id = d_id)
                or d_next_o_id - 1 <> (select max(no_o_id) from new_order where no_w_id = d_w_id and no_d_id = d_id)
            """),
        (3, "(select 1 from new_order group by no_w_id, no_d_id having max(no_o_id) - min(no_o_id) + 1 <> count(*)) gaps"),
        (4, """
            district where (select sum(o_ol_cnt) from orders where o_w_id = d_w_id and o_d_id = d_id)
                <> (select count(*) from order_line where ol_w_id = d_w_id and ol_d_id = d_id)
            """),
        (5, """
            orders left join new_order on no_w_id = o_w_id and no_d_id = o_d_id and no_o_id = o_id
            where (o_carrier_id is null) <> (no_o_id is not null)
            """),
        (6, """
            orders left join (select ol_w_id, ol_d_id, ol_o_id, count(*) as n from order_line group by 1, 2, 3) l
                on ol_w_id = o_w_id and ol_d_id = o_d_id and ol_o_id = o_id where o_ol_cnt is distinct from n
            """),
        (7, """
            order_line join orders on o_w_id = ol_w_id and o_d_id = ol_d_id and o_id = ol_o_id
            where (ol_delivery_d is null) <> (o_carrier_id is null)
            """),
        (8, "warehouse where w_ytd <> (select sum(h_amount) from history where h_w_id = w_id)"),
        (9, """
            district join (select h_w_id, h_d_id, sum(h_amount) as paid from history group by 1, 2) h
                on h_w_id = d_w_id and h_d_id = d_id where d_ytd <> paid
            """),
        (10, $"""
            {CustomersWithDeliveries} join (select h_c_w_id, h_c_d_id, h_c_id, sum(h_amount) as paid from history group by 1, 2, 3) h
                on h_c_w_id = c_w_id and h_c_d_id = c_d_id and h_c_id = c_id where c_balance <> coalesce(delivered, 0) - paid
            """),
        (12, $"{CustomersWithDeliveries} where c_balance + c_ytd_payment <> coalesce(delivered, 0)"),
    ];

    private Random _random = new(1);

    public int Warehouses => warehouses;

    public int Items { get; } = (int)(100_000 * scale);

    public int Customers { get; } = (int)(3_000 * scale);

    private static string CustomersWithDeliveries => """
        customer left join (select o_w_id, o_d_id, o_c_id, sum(ol_amount) as delivered from orders
            join order_line on ol_w_id = o_w_id and ol_d_id = o_d_id and ol_o_id = o_id where ol_delivery_d is not null group by 1, 2, 3) d
            on o_w_id = c_w_id and o_d_id = c_d_id and o_c_id = c_id
        """;

    private int Names => Customers / 3;

    private int FirstNewOrder => (Customers * 7 / 10) + 1;

    /// <summary>Checks all conditions except the eleventh, which holds only until the first delivery.</summary>
    public static void Check(Client client)
    {
        foreach ((int number, string violations) in s_conditions)
            client.Require($"TPC-C's consistency condition {number}", $"select count(*) from {violations}");
    }

    public int ChooseItem(Random random) => NonUniform(random, 8_191, 1, Items, constant: 4_001);

    public int ChooseCustomer(Random random) => NonUniform(random, 1_023, 1, Customers, constant: 301);

    public string ChooseName(Random random) => NameOf(NonUniform(random, 255, 0, Names - 1, NameAtRun));

    public void Load(Client client)
    {
        _random = new Random(1);
        (int W, int D)[] districts = [.. From1(warehouses).SelectMany(static w => From1(Districts).Select(d => (w, d)))];
        (int W, int D, int Id, int Customer, int Lines)[] orders =
            [.. districts.SelectMany(of => Shuffled(Customers).Select((customer, i) => (of.W, of.D, i + 1, customer, Between(5, 15))))];
        client.Load("item", "i_id int primary key, i_im_id int, i_name varchar(24), i_price numeric(5, 2), i_data varchar(50)",
            From1(Items).Select(i => Row(i, Between(1, 10_000), Text(14, 24), Between(100, 10_000) / 100m, Brand())));
        client.Load("warehouse", $"w_id int primary key, w_name varchar(10), {AddressOf("w")}, w_tax numeric(4, 4), w_ytd numeric(12, 2)",
            From1(warehouses).Select(w => Row([w, Text(6, 10), .. NewAddress(), Between(0, 2_000) / 10_000m, Districts * Customers * 10])));
        client.Load("stock", $"""
            s_w_id int, s_i_id int, s_quantity int, {string.Concat(From1(Districts).Select(static d => $"s_dist_{d:00} char(24), "))}
            s_ytd int, s_order_cnt int, s_remote_cnt int, s_data varchar(50), primary key (s_w_id, s_i_id)
            """, From1(warehouses).SelectMany(w => From1(Items).Select(i =>
                Row([w, i, Between(10, 100), .. From1(Districts).Select(_ => Text(24, 24)), 0, 0, 0, Brand()]))));
        client.Load("district", $"""
            d_w_id int, d_id int, d_name varchar(10), {AddressOf("d")}, d_tax numeric(4, 4), d_ytd numeric(12, 2), d_next_o_id int,
            primary key (d_w_id, d_id)
            """, districts.Select(of =>
                Row([of.W, of.D, Text(6, 10), .. NewAddress(), Between(0, 2_000) / 10_000m, Customers * 10, Customers + 1])));
        client.Load("customer", $"""
            c_w_id int, c_d_id int, c_id int, c_first varchar(16), c_middle char(2), c_last varchar(16), {AddressOf("c")}, c_phone char(16),
            c_since timestamp, c_credit char(2), c_credit_lim numeric(12, 2), c_discount numeric(4, 4), c_balance numeric(12, 2),
            c_ytd_payment numeric(12, 2), c_payment_cnt int, c_delivery_cnt int, c_data varchar(500), primary key (c_w_id, c_d_id, c_id)
            """, orders.Select(of => Row(
            [
                of.W, of.D, of.Id, Text(8, 16), "OE",
                NameOf(of.Id <= Names ? of.Id - 1 : NonUniform(_random, 255, 0, Names - 1, NameAtLoad)),
                .. NewAddress(), _random.GetString("0123456789", 16), Loaded, Between(1, 10) == 1 ? "BC" : "GC", 50_000,
                Between(0, 5_000) / 10_000m, -10, 10, 1, 0, Text(300, 500),
            ])));
        client.Load("history",
            "h_c_w_id int, h_c_d_id int, h_c_id int, h_w_id int, h_d_id int, h_date timestamp, h_amount numeric(6, 2), h_data varchar(24)",
            orders.Select(of => Row(of.W, of.D, of.Id, of.W, of.D, Loaded, 10, Text(12, 24))));
        client.Load("orders", """
            o_w_id int, o_d_id int, o_id int, o_c_id int, o_entry_d timestamp, o_carrier_id int, o_ol_cnt int, o_all_local int,
            primary key (o_w_id, o_d_id, o_id)
            """, orders.Select(of =>
                Row(of.W, of.D, of.Id, of.Customer, Loaded, of.Id < FirstNewOrder ? Between(1, 10) : null, of.Lines, 1)));
        client.Load("new_order", "no_w_id int, no_d_id int, no_o_id int, primary key (no_w_id, no_d_id, no_o_id)",
            orders.Where(of => of.Id >= FirstNewOrder).Select(static of => Row(of.W, of.D, of.Id)));
        client.Load("order_line", """
            ol_w_id int, ol_d_id int, ol_o_id int, ol_number int, ol_i_id int, ol_supply_w_id int, ol_delivery_d timestamp, ol_quantity int,
            ol_amount numeric(6, 2), ol_dist_info char(24), primary key (ol_w_id, ol_d_id, ol_o_id, ol_number)
            """, orders.SelectMany(of => From1(of.Lines).Select(line => Row(of.W, of.D, of.Id, line, Between(1, Items), of.W,
                of.Id < FirstNewOrder ? Loaded : null, 5, of.Id < FirstNewOrder ? 0 : Between(1, 999_999) / 100m, Text(24, 24)))));
        client.Script("""
            create index on customer (c_w_id, c_d_id, c_last, c_first);
            create index on orders (o_w_id, o_d_id, o_c_id, o_id);
            alter table stock add foreign key (s_w_id) references warehouse, add foreign key (s_i_id) references item;
            alter table district add foreign key (d_w_id) references warehouse;
            alter table customer add foreign key (c_w_id, c_d_id) references district;
            alter table history add foreign key (h_c_w_id, h_c_d_id, h_c_id) references customer,
                add foreign key (h_w_id, h_d_id) references district;
            alter table orders add foreign key (o_w_id, o_d_id, o_c_id) references customer;
            alter table new_order add foreign key (no_w_id, no_d_id, no_o_id) references orders;
            alter table order_line add foreign key (ol_w_id, ol_d_id, ol_o_id) references orders,
                add foreign key (ol_supply_w_id, ol_i_id) references stock
            """);
    }

    private static int NonUniform(Random random, int a, int low, int high, int constant) =>
        (((random.Next(a + 1) | random.Next(low, high + 1)) + constant) % (high - low + 1)) + low;

    private static string NameOf(int number) => s_syllables[number / 100] + s_syllables[number / 10 % 10] + s_syllables[number % 10];

    private static IEnumerable<int> From1(int count) => Enumerable.Range(1, count);

    private static object?[] Row(params object?[] values) => values;

    private static string AddressOf(string prefix) => Address.Replace("{0}", prefix, StringComparison.Ordinal);

    private int Between(int low, int high) => _random.Next(low, high + 1);

    private int[] Shuffled(int count)
    {
        int[] numbers = [.. From1(count)];
        _random.Shuffle(numbers);
        return numbers;
    }

    private string Text(int shortest, int longest) =>
        _random.GetString("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789", Between(shortest, longest));

    private string Brand() => Between(1, 10) == 1 ? Text(18, 42).Insert(Between(0, 18), "ORIGINAL") : Text(26, 50);

    private string[] NewAddress() => [Text(10, 20), Text(10, 20), Text(10, 20), Text(2, 2), $"{Between(0, 9_999):0000}11111"];
}
