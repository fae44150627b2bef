using System.Numerics;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Types.Functions;

/// <summary>The operators, functions and casts of inet and cidr.</summary>
internal static class NetworkFunctions
{
    public static IEnumerable<SqlCast> Casts()
    {
        yield return new SqlCast(SqlTypes.Cidr, SqlTypes.Inet, CastContext.Implicit, Body: null);
        yield return new SqlCast(SqlTypes.Inet, SqlTypes.Cidr, CastContext.Assignment, One(static a => a.Network.ToValue()));
        foreach (SqlType text in (SqlType[])[SqlTypes.Text, SqlTypes.VarChar, SqlTypes.Char])
            yield return new SqlCast(SqlTypes.Inet, text, CastContext.Assignment, One(static a => SqlValue.From(a.ToString())));
    }

    public static void AddTo(FunctionCatalog catalog)
    {
        catalog.Add("host(inet) text", One(static a => SqlValue.From(a.Host)));
        catalog.Add("family(inet) int4", One(static a => SqlValue.From(a.Width == 32 ? 4L : 6L)));
        catalog.Add("masklen(inet) int4", One(static a => SqlValue.From((long)a.Prefix)));
        catalog.Add("network(inet) cidr", One(static a => a.Network.ToValue()));
        catalog.Add("broadcast(inet) inet", One(static a => (a with { Address = a.Address | a.HostMask }).ToValue()));
        catalog.Add("hostmask(inet) inet", One(static a => new NetworkAddress(a.Width, a.HostMask, a.Width).ToValue()));
        catalog.Add("netmask(inet) inet", One(static a => new NetworkAddress(a.Width, a.AllBits ^ a.HostMask, a.Width).ToValue()));
        catalog.Add("trunc(macaddr) macaddr", static (arguments, _) => SqlValue.From(arguments[0].Integer & 0xFFFF_FF00_0000));
        catalog.AddOperator("~(macaddr) macaddr", static (arguments, _) => SqlValue.From(arguments[0].Integer ^ 0xFFFF_FFFF_FFFF));
        catalog.AddOperator("&(macaddr, macaddr) macaddr", static (pair, _) => SqlValue.From(pair[0].Integer & pair[1].Integer));
        catalog.AddOperator("|(macaddr, macaddr) macaddr", static (pair, _) => SqlValue.From(pair[0].Integer | pair[1].Integer));
        catalog.Add("abbrev(inet) text", static (arguments, context) => SqlValue.From(SqlTypes.Inet.Format.Format(arguments[0], context)));
        catalog.Add("abbrev(cidr) text",
            One(static a => a.Width == 32 ? SqlValue.From($"{string.Join('.', a.Bytes.Take(Math.Max((a.Prefix + 7) / 8, 1)))}/{a.Prefix}")
            : throw SqlException.NotSupported("abbrev of an IPv6 network")));
        catalog.Add("set_masklen(inet, int4) inet", static (arguments, _) => WithPrefix(arguments).ToValue());
        catalog.Add("set_masklen(cidr, int4) cidr", static (arguments, _) => WithPrefix(arguments).Network.ToValue());
        catalog.Add("inet_same_family(inet, inet) bool", Test(static (a, b) => a.Width == b.Width));
        catalog.Add("inet_merge(inet, inet) cidr", OfOneFamily(static (a, b) =>
            Enumerable.Range(0, a.Prefix + 1).Select(prefix => (a with { Prefix = prefix }).Network).Last(each => each.Contains(b))
                .ToValue()));
        catalog.AddOperator(">>=(inet, inet) bool", Test(static (a, b) => a.Contains(b)));
        catalog.AddOperator("<<=(inet, inet) bool", Test(static (a, b) => b.Contains(a)));
        catalog.AddOperator(">>(inet, inet) bool", Test(static (a, b) => a.Contains(b) && a.Prefix != b.Prefix));
        catalog.AddOperator("<<(inet, inet) bool", Test(static (a, b) => b.Contains(a) && a.Prefix != b.Prefix));
        catalog.AddOperator("&&(inet, inet) bool", Test(static (a, b) => a.Contains(b) || b.Contains(a)));
        catalog.AddOperator("~(inet) inet", One(static a => (a with { Address = a.Address ^ a.AllBits }).ToValue()));
        catalog.AddOperator("&(inet, inet) inet",
            OfOneFamily(static (a, b) => new NetworkAddress(a.Width, a.Address & b.Address, Math.Max(a.Prefix, b.Prefix)).ToValue()));
        catalog.AddOperator("|(inet, inet) inet",
            OfOneFamily(static (a, b) => new NetworkAddress(a.Width, a.Address | b.Address, Math.Max(a.Prefix, b.Prefix)).ToValue()));
        catalog.AddOperator("+(inet, int8) inet", static (arguments, _) => Move(NetworkAddress.Of(arguments[0]), arguments[1].Integer));
        catalog.AddOperator("+(int8, inet) inet", static (arguments, _) => Move(NetworkAddress.Of(arguments[1]), arguments[0].Integer));
        catalog.AddOperator("-(inet, int8) inet",
            static (arguments, _) => Move(NetworkAddress.Of(arguments[0]), -(BigInteger)arguments[1].Integer));
        catalog.AddOperator("-(inet, inet) int8",
            OfOneFamily(static (a, b) => SqlValue.From((long)Within((BigInteger)a.Address - b.Address, long.MinValue, long.MaxValue))));
    }

    private static FunctionBody One(Func<NetworkAddress, SqlValue> compute) => (arguments, _) => compute(NetworkAddress.Of(arguments[0]));

    private static FunctionBody Test(Func<NetworkAddress, NetworkAddress, bool> holds) =>
        (arguments, _) => SqlValue.From(holds(NetworkAddress.Of(arguments[0]), NetworkAddress.Of(arguments[1])));

    private static FunctionBody OfOneFamily(Func<NetworkAddress, NetworkAddress, SqlValue> compute) => (arguments, _) =>
        arguments[0].Bytes.Length == arguments[1].Bytes.Length
        ? compute(NetworkAddress.Of(arguments[0]), NetworkAddress.Of(arguments[1]))
        : throw new SqlException(SqlState.InvalidParameterValue, "the addresses are from different families");

    private static NetworkAddress WithPrefix(ReadOnlySpan<SqlValue> arguments)
    {
        NetworkAddress address = NetworkAddress.Of(arguments[0]);
        int prefix = arguments[1].Integer == -1 ? address.Width : (int)arguments[1].Integer;
        return prefix >= 0 && prefix <= address.Width
            ? address with { Prefix = prefix } : throw new SqlException(SqlState.InvalidParameterValue, $"invalid mask length: {prefix}");
    }

    private static SqlValue Move(NetworkAddress address, BigInteger distance) =>
        (address with { Address = (UInt128)Within(address.Address + distance, 0, address.AllBits) }).ToValue();

    private static BigInteger Within(BigInteger value, BigInteger min, BigInteger max) =>
        value >= min && value <= max ? value : throw new SqlException(SqlState.NumberOutOfRange, "result is out of range");
}
