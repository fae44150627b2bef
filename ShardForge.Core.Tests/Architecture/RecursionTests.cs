using System.Reflection;

namespace ShardForge.Tests.Architecture;

/// <summary>A stack overflow ends the host's process, so whatever recurses over a statement or a document checks the stack.</summary>
public sealed class RecursionTests
{
    private static readonly string[] s_folders =
        ["Syntax", "Binder", "Planner", "Session.Procedures", "PgCatalog.Texts", "Types.Json", "Types.Patterns"];

    /// <summary>Methods whose recursion has a small bound of its own, or only seems to be one.</summary>
    private static readonly Dictionary<string, string> s_bounded = new(StringComparer.Ordinal)
    {
        ["PrintMembers"] = "the compiler checks the stack",
        ["get_IsConstant"] = "it calls the method that it overrides",
        ["ModifyTarget."] = "views are nested 100 deep at most",
        ["JsonWriter.WriteLevel"] = "an array has six dimensions at most",
        ["ObjectFinder.FindRoutine"] = "a parameter's type may name a table, but not another routine",
        ["ObjectFinder.Missing"] = "one level",
        ["CharacterSet.FindClass"] = "one level",
        ["JsonObject.get_Parsed"] = "one level",
        ["JsonArray.get_Measured"] = "one level, because the arrays in an unparsed array are parsed and measured at once",
        ["JsonProbe"] = "a probe is built from at most JsonProbe.PartsMax parts of a constant, a path or a condition",
        ["PathProbes."] = "it gives up after JsonProbe.PartsMax nodes",
        ["DdlParser.ParseSchema"] = "a schema holds no schemas",
    };

    [Test]
    public void Every_recursion_over_syntax_plans_and_documents_checks_the_stack()
    {
        CallGraph graph = new("ShardForge.Sql");
        HashSet<MethodBase> guards = [.. graph.Methods.Where(static method => CallGraph.NameOf(method)
            is "StackGuard.Check" or "StackGuard.Descend" or "TreeHeight.Open" or "BoundExpression.CheckStack")];

        // A property that checks the stack, as BoundExpression.Operands does, guards whoever reads it.
        guards.UnionWith([.. graph.Methods.Where(method => method.Name.StartsWith("get_", StringComparison.Ordinal) && IsGuarded(method))]);
        HashSet<MethodBase> unguarded = [.. graph.Methods.Where(method => !IsGuarded(method) && IsInScope(method))];
        string[] cycles = [.. unguarded.Select(method => graph.FindPath(method, callee => callee == method, unguarded.Contains))
            .OfType<List<MethodBase>>().Select(static cycle => string.Join(" > ", cycle.Select(CallGraph.NameOf)))];

        Assert.That(unguarded, Has.Count.GreaterThan(1_000));
        Assert.That(cycles, Is.Empty, $"one method of each cycle must call StackGuard.Check:\n{string.Join('\n', cycles)}");

        bool IsGuarded(MethodBase method) => graph.CalleesOf(method).Any(guards.Contains);
    }

    private static bool IsInScope(MethodBase method) =>
        s_folders.Any(folder => method.DeclaringType!.Namespace!.StartsWith($"ShardForge.Sql.{folder}", StringComparison.Ordinal))
        && !s_bounded.Keys.Any(name => CallGraph.NameOf(method).Contains(name, StringComparison.Ordinal));
}
