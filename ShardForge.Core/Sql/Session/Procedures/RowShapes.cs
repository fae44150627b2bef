using System.Runtime.CompilerServices;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Session.Procedures;

/// <summary>Creates and compares row types. All anonymous rows have one OID, so only their fields tell them apart.</summary>
internal static class RowShapes
{
    private static readonly ConditionalWeakTable<SqlType, RowTypeFormat> s_formats = [];

    public static SqlType Create(IReadOnlyList<TypeField> fields) => SqlTypes.RecordOf(fields, new RowTypeFormat(fields));

    public static SqlValue CreateRow(SqlType shape, SqlValue[] values) =>
        (shape.Format as RowTypeFormat ?? s_formats.GetValue(shape, static type => new RowTypeFormat(type.Fields!))).Create(values);

    /// <summary>Returns the type of a row that is not NULL. If the plan did not know its fields, the value has them.</summary>
    public static SqlType Of(Datum row)
    {
        SqlType type = row.Type.Base;
        SqlRecord record = row.Value.Record;
        bool isKnown = type.Fields?.Count == record.Values.Length;
        for (int i = 0; isKnown && type.IsPseudo && i < record.Values.Length; i++)
            isKnown = type.Fields![i].Type.Base == record.Types[i].Base;
        return isKnown ? type : Create([.. record.Types.Select((field, i) => new TypeField(record.Names?[i] ?? $"f{i + 1}", field))]);
    }

    public static bool AreSame(SqlType left, SqlType right)
    {
        if (ReferenceEquals(left, right))
            return true;
        StackGuard.Check();
        if (left != right || left.Base.Fields?.Count != right.Base.Fields?.Count)
            return false;
        return left.Element is { } element ? AreSame(element, right.Element!)
            : (left.Base.Fields ?? []).Zip(right.Base.Fields ?? []).All(static pair => pair.First.Name == pair.Second.Name
                && pair.First.Modifier == pair.Second.Modifier && AreSame(pair.First.Type, pair.Second.Type));
    }

    public static int IndexOf(SqlType shape, string field)
    {
        IReadOnlyList<TypeField> fields = shape.Base.Fields!;
        int index = 0;
        while (index < fields.Count && fields[index].Name != field)
            index++;
        return index < fields.Count ? index : -1;
    }
}
