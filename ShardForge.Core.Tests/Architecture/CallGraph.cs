using System.Reflection;
using System.Runtime.CompilerServices;

namespace ShardForge.Tests.Architecture;

/// <summary>Which methods of a namespace may call which, read off the compiled assembly.</summary>
/// <remarks>A virtual call leads to every override. A method counts as calling the lambdas, local functions and state machines that it
/// creates. A delegate that is stored and called elsewhere is not followed.</remarks>
internal sealed class CallGraph
{
    private const BindingFlags Declared =
        BindingFlags.Public | BindingFlags.NonPublic | BindingFlags.Instance | BindingFlags.Static | BindingFlags.DeclaredOnly;

    private readonly Dictionary<MethodBase, HashSet<MethodBase>> _callees = [];

    public CallGraph(string space)
    {
        Type[] types = [.. Library.Types.Where(type => type.Namespace?.StartsWith(space, StringComparison.Ordinal) == true)];
        ILookup<MethodBase, MethodBase> overrides = types.SelectMany(OverridesIn)
            .Where(static pair => Library.Contains(pair.Declared.DeclaringType!))
            .ToLookup(static pair => DefinitionOf(pair.Declared), static pair => DefinitionOf(pair.Body));
        foreach (MethodBase method in types.SelectMany(static type =>
            type.GetMethods(Declared).Concat<MethodBase>(type.GetConstructors(Declared))))
        {
            IEnumerable<MethodBase> named = LayerTests.MembersIn(method, method.GetMethodBody()?.GetILAsByteArray() ?? [])
                .OfType<MethodBase>().Select(DefinitionOf).SelectMany(callee => overrides[callee].Append(callee));
            MethodInfo? steps = method.GetCustomAttribute<StateMachineAttribute>()?.StateMachineType.GetMethod("MoveNext", Declared);
            _callees[DefinitionOf(method)] = steps is null ? [.. named] : [.. named, DefinitionOf(steps)];
        }
    }

    public IEnumerable<MethodBase> Methods => _callees.Keys;

    public IReadOnlyCollection<MethodBase> CalleesOf(MethodBase method) => _callees.GetValueOrDefault(method) ?? [];

    public static string NameOf(MethodBase method) => $"{method.DeclaringType!.FullName!.Split('.')[^1]}.{method.Name}";

    /// <summary>The shortest chain of calls from a method to a goal, over methods that are allowed; null if there is none.</summary>
    public List<MethodBase>? FindPath(MethodBase start, Func<MethodBase, bool> isGoal, Func<MethodBase, bool> isAllowed)
    {
        Dictionary<MethodBase, MethodBase?> callers = new() { [start] = null };
        for (Queue<MethodBase> open = new([start]); open.TryDequeue(out MethodBase? method);)
        {
            foreach (MethodBase callee in CalleesOf(method))
            {
                if (isGoal(callee))
                {
                    List<MethodBase> path = [];
                    for (MethodBase? step = method; step is not null; step = callers[step])
                        path.Insert(0, step);
                    return path;
                }

                if (isAllowed(callee) && callers.TryAdd(callee, method))
                    open.Enqueue(callee);
            }
        }

        return null;
    }

    private static MethodBase DefinitionOf(MethodBase method) =>
        method.DeclaringType is { IsArray: true } ? method : method.Module.ResolveMethod(method.MetadataToken)!;

    private static IEnumerable<(MethodInfo Declared, MethodInfo Body)> OverridesIn(Type type) =>
        type.GetMethods(Declared).Select(static method => (method.GetBaseDefinition(), method))
            .Concat((type.IsInterface ? [] : type.GetInterfaces()).Select(type.GetInterfaceMap)
                .SelectMany(static map => map.InterfaceMethods.Zip(map.TargetMethods)));
}
