using ShardForge.Sql.Binder;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner;

/// <summary>A result column, as it is described to clients.</summary>
internal sealed record ResultColumn(string Name, SqlType Type, int Modifier, ColumnOrigin Origin = default);
