namespace ShardForge.Tests.Sql.Robustness;

/// <summary>Boundary literals of each type, and malformed ones, for the fuzzers.</summary>
internal static class BoundaryValues
{
    public static readonly string[] Integers =
    [
        "0", "1", "-1", "2", "7", "64", "1000", "32767", "-32768", "2147483647", "-2147483648", "9223372036854775807",
        "-9223372036854775808",
    ];

    private static readonly string[] s_fractions = [.. Integers, "0.5", "-0.0", "1e-300", "1e38", "1e308", "NaN", "Infinity", "-Infinity"];

    private static readonly string[] s_moments =
    [
        "2024-02-29 12:34:56.789+01", "epoch", "infinity", "-infinity", "0001-01-01", "4714-11-24 BC", "294276-12-31 23:59:59.999999",
    ];

    private static readonly string[] s_json =
        ["null", "1e400", "\"a\"", "[]", "{}", "[1, [2, null], {\"a\": \"b\"}]", "{\"a\": {\"b\": [1, 2]}, \"\": null}", "\"\\ud83d\""];

    private static readonly Dictionary<string, string[]> s_byType = new(StringComparer.Ordinal)
    {
        ["smallint"] = Integers[..9],
        ["integer"] = Integers[..11],
        ["bigint"] = Integers,
        ["oid"] = ["0", "23", "1259", "16384", "4294967295"],
        ["real"] = s_fractions,
        ["double precision"] = s_fractions,
        ["numeric"] = [.. s_fractions, "1e2000", "1e-2000", "0.9999999999999999999999"],
        ["boolean"] = ["t", "f"],
        ["text"] =
        [
            "", "a", " ", "é\U0001F600", "a,b", "1", "-1.5", "%", "\\", "(a|b)*\\1", "[a-", "g", "%s %2$*3$I", "%*s", "year", "epoch",
            "microseconds", "week", "UTC", "Europe/Berlin", "+99", "UTF8", "LATIN1", "hex", "base64", "escape", "pg_class", "select",
            "YYYY-MM-DD HH24:MI:SS.US TZH", "J IYYY IW RM CC Y,YYY", "2024-02-29 12:00", "S999G999D99", "FM0V99TH", "9.9EEEE", "RN",
        ],
        ["name"] = ["", "a", "UTF8", "SQL_ASCII", "shardforge"],
        ["character"] = ["", "a  "],
        ["bytea"] = ["", "\\x00", "\\xff80", "abc"],
        ["bit"] = ["", "1", "10110"],
        ["bit varying"] = ["", "0", "101100001"],
        ["date"] = [.. s_moments, "5874897-12-31"],
        ["timestamp without time zone"] = s_moments,
        ["timestamp with time zone"] = s_moments,
        ["time without time zone"] = ["00:00", "24:00", "23:59:59.999999"],
        ["time with time zone"] = ["00:00+15:59", "24:00-15:59"],
        ["interval"] =
        [
            "0", "1 us", "-1 day", "1 mon -30 days", "P1Y2M3DT4H", "2147483647 days", "-2147483648 days", "2147483647 mons",
            "-2147483648 mons", "2562047788:00:54.775807", "-2562047788:00:54.775807",
        ],
        ["uuid"] = ["00000000-0000-0000-0000-000000000000"],
        ["inet"] = ["0.0.0.0/0", "255.255.255.255", "::1", "ffff::/16"],
        ["cidr"] = ["10.0.0.0/8", "::/0"],
        ["json"] = s_json,
        ["jsonb"] = s_json,
        ["jsonpath"] =
        [
            "$", "strict $.a[last]", "$.**{1 to last}", "$[0 to 2147483647]", "$ ? (@ like_regex \"a\" flag \"i\")", "$x / 0",
            "$.keyvalue()", "$.double().floor()", "\"12:00\".datetime(\"HH24:MI\")",
        ],
        ["integer[]"] = ["{}", "{1,2}", "{NULL}", "{{1,2},{3,4}}", "[2147483646:2147483646]={1}", "[-2147483648:-2147483647]={0,-1}"],
        ["text[]"] = ["{}", "{a,b}", "{a,NULL}", "{{a,1},{b,2}}", "{0,-2147483648}", "{a}"],
        ["int4range"] = ["empty", "(,)", "[1,2)", "[-2147483648,2147483647)"],
        ["daterange"] = ["[-infinity,infinity]", "[2024-01-01,5874897-12-31]"],
        ["regclass"] = ["pg_class", "0", "a.b.c.d"],
        ["regtype"] = ["int4", "numeric(10,2)[]"],
    };

    public static string[] Types { get; } = [.. s_byType.Keys.Order(StringComparer.Ordinal)];

    public static string Quote(string text) => $"'{text.Replace("'", "''", StringComparison.Ordinal)}'";

    /// <summary>A typed literal. <paramref name="element"/> stands in for a polymorphic or unknown type.</summary>
    public static string Of(string type, FuzzRun run, string element = "integer")
    {
        type = type.EndsWith("range", StringComparison.Ordinal) && !s_byType.ContainsKey(type) ? "int4range" : type;
        if (!s_byType.TryGetValue(type, out string[]? values))
        {
            return type.EndsWith("[]", StringComparison.Ordinal) ? $"array[{Of(type[..^2], run)}]"
                : !type.EndsWith("array", StringComparison.Ordinal) ? Of(element, run)
                : run.Random.Next(2) == 0 ? Of("integer[]", run) : $"array[{Of(element, run)}, {Of(element, run)}]";
        }

        return run.Random.Next(20) switch
        {
            0 => $"null::{type}",
            < 4 => $"{Quote(run.Damage(run.Pick(values)))}::{type}",
            _ => $"{Quote(run.Pick(values))}::{type}",
        };
    }
}
