using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.PgCatalog.Functions;
using ShardForge.Sql.PgCatalog.Planning;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Planner.Routines;
using ShardForge.Sql.Session.Procedures;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Session;

/// <summary>Connects the places where an earlier stage needs a later one although no session is at hand.</summary>
internal static class StageWiring
{
    [ModuleInitializer]
    [SuppressMessage("Usage", "CA2255", Justification = "It only stores a few references, which every use of this assembly may need.")]
    internal static void Connect()
    {
        FunctionCatalog.AddServerFunctions = ServerFunctions.AddTo;
        RowExpression.Factory = static (table, text, isCondition, settings) => new BoundRowExpression(table, text, isCondition, settings);
        FromBinder.TryBindSystemRelation = SystemRelationItem.TryBind;
        RoutineCall.Language = new Plpgsql();
    }
}
