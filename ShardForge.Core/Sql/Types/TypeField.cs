namespace ShardForge.Sql.Types;

/// <summary>A field of a composite type, or of a row whose shape is known when the statement is planned.</summary>
internal sealed record TypeField(string Name, SqlType Type, int Modifier = TypeModifier.None);
