namespace ShardForge.Tests.Simulation;

/// <summary>Types that keys can have, each with its extremes and with values that are equal but not identical.</summary>
internal static class RandomTypes
{
    public const string Definitions = "create type grade as enum ('low', 'mid', 'high'); create type couple as (x numeric, y text)";

    /// <summary>Each type with its values, which have bars between them.</summary>
    public static IReadOnlyList<(string Name, string Values)> All { get; } =
    [
        ("numeric", "0|0.00|1|1.0|-1.5|100|1e40|-1e-40|123456789.000000001|NaN|Infinity|-Infinity"),
        ("float8", "0|-0|1.5|-1.5|1e308|5e-324|NaN|Infinity|-Infinity"),
        ("float4", "0|-0|1.5|-2.25|NaN|-Infinity"),
        ("int8", "0|1|-1|255|256|-257|9223372036854775807|-9223372036854775808"),
        ("int2", "0|1|-1|32767|-32768"),
        ("bool", "true|false"),
        ("bytea", @"\x|\x00|\x0000|\x00ff|\x01|\xff|\xffff00"),
        ("text", $"|a|a |ab|é|{new string('z', 200)}|{new string('z', 201)}"),
        ("bpchar", "|a|a  |ab| a"),
        ("uuid", "00000000-0000-0000-0000-000000000000|00000000-0000-0000-0000-0000000000ff|80000000-0000-0000-0000-000000000000"),
        ("date", "2000-01-01|1999-12-31|0001-01-01 BC|infinity|-infinity"),
        ("timestamptz", "2000-01-01 00:00+00|2000-01-01 01:00+01|1969-12-31 23:59:59.999999+00|infinity"),
        ("timetz", "00:00+00|01:00+01|24:00+00|12:00-11"),
        ("interval", "0|1 day|24 hours|30 days|1 month|-1 second|1 year -1 day"),
        ("inet", "10.0.0.1|10.0.0.0/8|10.0.0.1/8|::1|0.0.0.0/0"),
        ("varbit", "|0|00|1|10|111111111"),
        ("int[]", "{}|{1}|{1,2}|{1,null}|{null}|{{1},{2}}|[0:0]={1}|{-1}"),
        ("text[]", "{}|{a}|{a,\"\"}|{ab}|{null,a}"),
        ("numrange", "empty|(,)|[1,2)|[1.0,2.00)|(1,2]|[1,)|(,1]"),
        ("int4multirange", "{}|{[1,3)}|{[1,2),[2,3)}|{[1,2),[5,)}"),
        ("jsonb", "null|true|1|1.0|\"a\"|[]|[1]|[1,[2]]|{}|{\"a\": 1}|{\"a\": 1.00}|{\"b\": {\"c\": null}}"),
        ("grade", "low|mid|high"),
        ("couple", "(1,a)|(1.0,a)|(1,)|(,a)|(-2,\"\")"),
    ];
}
