using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Objects;

/// <summary>Runs CREATE TYPE … AS RANGE.</summary>
internal static class RangeDefinitions
{
    // Ranges of integer, bigint and date are missing, because SqlRange gives them the canonical form of the built-in types.
    private static readonly SqlType[] s_subtypes =
    [
        SqlTypes.Int2, SqlTypes.Float4, SqlTypes.Float8, SqlTypes.Numeric, SqlTypes.Money, SqlTypes.Text, SqlTypes.VarChar, SqlTypes.Bytea,
        SqlTypes.Uuid, SqlTypes.Inet, SqlTypes.Time, SqlTypes.TimeTz, SqlTypes.Timestamp, SqlTypes.TimestampTz, SqlTypes.Interval,
        SqlTypes.Int2.Array, SqlTypes.Int4.Array, SqlTypes.Int8.Array, SqlTypes.Text.Array,
    ];

    public static void Create(DdlContext context, UserType type, CreateRange create)
    {
        SqlType subtype = context.CreatePlan().Types.Resolve(create.Subtype);
        if (!s_subtypes.Contains(subtype))
            throw SqlException.NotSupported($"A range type over {subtype}", create.Subtype.Position);

        // Bounds are always compared by their bytes, which is also the order of "C".
        SqlType collated = context.Collate(subtype, create.Collation);
        if (collated.Collation is not (null or { IsAscii: true, IsUserDefined: false }))
            throw SqlException.NotSupported($"A range type with the collation \"{create.Collation!.Name}\"", create.Collation.Position);
        context.Change.Put(type with { Parts = [new TypePart("", subtype.Oid, TypeModifier.None, collated.OwnCollation)] });
    }
}
