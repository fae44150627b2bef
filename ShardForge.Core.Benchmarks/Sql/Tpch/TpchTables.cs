namespace ShardForge.Benchmarks.Sql.Tpch;

/// <summary>Generates the tables of TPC-H by the rules of clause 4.2 of its specification, as lines for COPY.</summary>
/// <remarks>The data depends only on the scale. It has the specified distributions, but not the same rows as the TPC's generator.</remarks>
internal sealed class TpchTables(double scale)
{
    private const int OrderDays = 2_406, CurrentDay = 1_263;      // counted from s_firstDay, up to 1998-08-02 and to 1995-06-17
    private static readonly DateOnly s_firstDay = new(1992, 1, 1);

    private static readonly string[] s_regions = ["AFRICA", "AMERICA", "ASIA", "EUROPE", "MIDDLE EAST"];

    private static readonly string[] s_nations =
    [
        "ALGERIA|0", "ARGENTINA|1", "BRAZIL|1", "CANADA|1", "EGYPT|4", "ETHIOPIA|0", "FRANCE|3", "GERMANY|3", "INDIA|2", "INDONESIA|2",
        "IRAN|4", "IRAQ|4", "JAPAN|2", "JORDAN|4", "KENYA|0", "MOROCCO|0", "MOZAMBIQUE|0", "PERU|1", "CHINA|2", "ROMANIA|3",
        "SAUDI ARABIA|4", "VIETNAM|2", "RUSSIA|3", "UNITED KINGDOM|3", "UNITED STATES|1",
    ];

    private static readonly string[] s_colors = (
        "almond antique aquamarine azure beige bisque black blanched blue blush brown burlywood burnished chartreuse chiffon chocolate "
        + "coral cornflower cornsilk cream cyan dark deep dim dodger drab firebrick floral forest frosted gainsboro ghost goldenrod green "
        + "grey honeydew hot indian ivory khaki lace lavender lawn lemon light lime linen magenta maroon medium metallic midnight mint "
        + "misty moccasin navajo navy olive orange orchid pale papaya peach peru pink plum powder puff purple red rose rosy royal saddle "
        + "salmon sandy seashell sienna sky slate smoke snow spring steel tan thistle tomato turquoise violet wheat white yellow")
        .Split(' ');

    private static readonly string[] s_sizes = ["STANDARD", "SMALL", "MEDIUM", "LARGE", "ECONOMY", "PROMO"];
    private static readonly string[] s_finishes = ["ANODIZED", "BURNISHED", "PLATED", "POLISHED", "BRUSHED"];
    private static readonly string[] s_metals = ["TIN", "NICKEL", "BRASS", "STEEL", "COPPER"];
    private static readonly string[] s_containerSizes = ["SM", "LG", "MED", "JUMBO", "WRAP"];
    private static readonly string[] s_containers = ["CASE", "BOX", "BAG", "JAR", "PKG", "PACK", "CAN", "DRUM"];
    private static readonly string[] s_segments = ["AUTOMOBILE", "BUILDING", "FURNITURE", "MACHINERY", "HOUSEHOLD"];
    private static readonly string[] s_priorities = ["1-URGENT", "2-HIGH", "3-MEDIUM", "4-NOT SPECIFIED", "5-LOW"];
    private static readonly string[] s_instructions = ["DELIVER IN PERSON", "COLLECT COD", "NONE", "TAKE BACK RETURN"];
    private static readonly string[] s_modes = ["REG AIR", "AIR", "RAIL", "SHIP", "TRUCK", "MAIL", "FOB"];
    private static readonly string[] s_days =
        [.. Enumerable.Range(0, OrderDays + 152).Select(static day => $"{s_firstDay.AddDays(day):O}")];

    private readonly int _suppliers = (int)(10_000 * scale), _parts = (int)(200_000 * scale), _customers = (int)(150_000 * scale);

    /// <summary>The tables and their lines, whose columns are separated by <c>|</c>.</summary>
    public IEnumerable<(string Table, IEnumerable<string> Lines)> All =>
    [
        ("region", Rows(1, s_regions.Length, static (random, key) => $"{key - 1}|{s_regions[key - 1]}|{random.Text(31, 115)}")),
        ("nation", Rows(2, s_nations.Length, static (random, key) => $"{key - 1}|{s_nations[key - 1]}|{random.Text(31, 114)}")),
        ("supplier", Rows(3, _suppliers, Supplier)),
        ("part", Rows(4, _parts, Part)),
        ("partsupp", Rows(5, 4 * _parts, PartSupplier)),
        ("customer", Rows(6, _customers, Customer)),
        ("orders", Rows(7, 10 * _customers, Order).Select(static order => order.Line)),
        ("lineitem", Rows(7, 10 * _customers, Order).SelectMany(static order => order.Items)),
    ];

    private static IEnumerable<T> Rows<T>(int seed, int count, Func<TpchRandom, int, T> row)
    {
        TpchRandom random = new(seed);
        for (int key = 1; key <= count; key++)
            yield return row(random, key);
    }

    private static string Supplier(TpchRandom random, int key)
    {
        string opinion = random.Next(1, 2_000) switch { 1 => "Complaints", 2 => "Recommends", _ => "" };
        string comment = opinion.Length == 0 ? random.Text(25, 100) : $"{random.Text(4, 40)}Customer{random.Text(4, 40)}{opinion}";
        return $"{key}|Supplier#{key:D9}|{Contact(random)}|{comment}";
    }

    private static string Customer(TpchRandom random, int key) =>
        $"{key}|Customer#{key:D9}|{Contact(random)}|{random.Pick(s_segments)}|{random.Text(29, 116)}";

    // The address, nation, phone number and account balance.
    private static string Contact(TpchRandom random)
    {
        int nation = random.Next(0, s_nations.Length - 1);
        string phone = $"{nation + 10}-{random.Next(100, 999)}-{random.Next(100, 999)}-{random.Next(1_000, 9_999)}";
        return $"{random.Letters(10, 40)}|{nation}|{phone}|{Money(random.Next(-99_999, 999_999))}";
    }

    private static string Part(TpchRandom random, int key)
    {
        List<string> colors = [];
        while (colors.Count < 5)
            colors = [.. colors.Union([random.Pick(s_colors)], StringComparer.Ordinal)];
        int maker = random.Next(1, 5);
        return $"{key}|{string.Join(' ', colors)}|Manufacturer#{maker}|Brand#{maker}{random.Next(1, 5)}|"
            + $"{random.Pick(s_sizes)} {random.Pick(s_finishes)} {random.Pick(s_metals)}|{random.Next(1, 50)}|"
            + $"{random.Pick(s_containerSizes)} {random.Pick(s_containers)}|{Money(PriceOf(key))}|{random.Text(5, 22)}";
    }

    private string PartSupplier(TpchRandom random, int number)
    {
        int part = (number + 3) / 4;
        return $"{part}|{SupplierOf(part, (number - 1) % 4)}|{random.Next(1, 9_999)}|{Money(random.Next(100, 100_000))}|"
            + random.Text(49, 198);
    }

    private (string Line, string[] Items) Order(TpchRandom random, int number)
    {
        // Only eight of each 32 keys are used, and every third customer has no orders.
        long key = (number / 8 * 32L) + (number % 8), total = 0;
        int customer = random.Next(1, _customers), day = random.Next(0, OrderDays - 1), openCount = 0;
        while (customer % 3 == 0)
            customer = random.Next(1, _customers);
        string[] items = new string[random.Next(1, 7)];
        for (int i = 0; i < items.Length; i++)
        {
            int part = random.Next(1, _parts), quantity = random.Next(1, 50), discount = random.Next(0, 10), tax = random.Next(0, 8);
            int shipped = day + random.Next(1, 121), committed = day + random.Next(30, 90), received = shipped + random.Next(1, 30);
            long price = quantity * PriceOf(part);
            char flag = received > CurrentDay ? 'N' : "RA"[random.Next(0, 1)], status = shipped > CurrentDay ? 'O' : 'F';
            total += price * (100 + tax) * (100 - discount) / 10_000;
            openCount += status == 'O' ? 1 : 0;
            items[i] = $"{key}|{part}|{SupplierOf(part, random.Next(0, 3))}|{i + 1}|{quantity}|{Money(price)}|0.{discount:D2}|0.{tax:D2}|"
                + $"{flag}|{status}|{s_days[shipped]}|{s_days[committed]}|{s_days[received]}|"
                + $"{random.Pick(s_instructions)}|{random.Pick(s_modes)}|{random.Text(10, 43)}";
        }

        char state = openCount == 0 ? 'F' : openCount == items.Length ? 'O' : 'P';
        string line = $"{key}|{customer}|{state}|{Money(total)}|{s_days[day]}|{random.Pick(s_priorities)}|"
            + $"Clerk#{random.Next(1, Math.Max(_suppliers / 10, 1)):D9}|0|{random.Text(19, 78)}";
        return (line, items);
    }

    // The remainder keeps a part's four suppliers distinct at the smallest scales, and changes nothing from scale 0.1 on.
    private int SupplierOf(int part, int which) =>
        ((part + (which * ((_suppliers / 4) + ((part - 1) / _suppliers % Math.Max(_suppliers / 12, 1))))) % _suppliers) + 1;

    private static long PriceOf(int part) => 90_000 + (part / 10 % 20_001) + (100 * (part % 1_000));

    private static string Money(long cents) => $"{(cents < 0 ? "-" : "")}{Math.Abs(cents) / 100}.{Math.Abs(cents) % 100:D2}";
}
