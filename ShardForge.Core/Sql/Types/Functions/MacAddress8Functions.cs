using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Types.Functions;

/// <summary>The casts, operators and functions of macaddr8.</summary>
internal static class MacAddress8Functions
{
    private const long Manufacturer = -1L << 40, SeventhBit = 0x02L << 56;

    public static IEnumerable<SqlCast> Casts() =>
    [
        new(SqlTypes.MacAddress, SqlTypes.MacAddress8, CastContext.Implicit, One(MacAddress8Format.Widen)),
        new(SqlTypes.MacAddress8, SqlTypes.MacAddress, CastContext.Implicit, One(MacAddress8Format.Narrow)),
    ];

    public static void AddTo(FunctionCatalog catalog)
    {
        ComparisonFunctions.AddOrdered(catalog, SqlTypes.MacAddress8);
        catalog.Add("trunc(macaddr8) macaddr8", One(static address => address & Manufacturer));
        catalog.Add("macaddr8_set7bit(macaddr8) macaddr8", One(static address => address | SeventhBit));
        catalog.AddOperator("~(macaddr8) macaddr8", One(static address => ~address));
        catalog.AddOperator("&(macaddr8, macaddr8) macaddr8", static (pair, _) => SqlValue.From(pair[0].Integer & pair[1].Integer));
        catalog.AddOperator("|(macaddr8, macaddr8) macaddr8", static (pair, _) => SqlValue.From(pair[0].Integer | pair[1].Integer));
    }

    private static FunctionBody One(Func<long, long> change) => (arguments, _) => SqlValue.From(change(arguments[0].Integer));
}
