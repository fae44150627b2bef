using System.Reflection;

namespace ShardForge.Tests.Simulation;

/// <summary>Marks a static method that takes the place of a method of the runtime or the library, in their private copies.</summary>
/// <remarks>
/// The hook has the target's parameters, after the instance if there is one. It may take any reference as <c>object</c>. A hook in
/// <c>System.Private.CoreLib</c> applies only to simulated threads, and not inside <see cref="Outside"/>.
/// </remarks>
[AttributeUsage(AttributeTargets.Method)]
internal sealed class HookAttribute(string typeName, string method, string assembly = HookAttribute.CoreLib) : Attribute
{
    public const string CoreLib = "System.Private.CoreLib";

    /// <summary>The name of the type that the patcher adds to an assembly. It has one function pointer for each hook.</summary>
    public const string Table = "SimulationHooks";

    public HookAttribute(Type type, string method)
        : this(type.FullName!, method, type.Assembly.GetName().Name!) => Type = type;

    public static IReadOnlyList<(MethodInfo Method, HookAttribute Hook)> All { get; } =
    [
        .. from type in new[] { typeof(RuntimeHooks), typeof(LibraryHooks), typeof(KnownBugs) }
           from method in type.GetMethods()
           let hook = method.GetCustomAttribute<HookAttribute>()
           where hook is not null
           select (method, hook),
    ];

    public Type? Type { get; }

    public string TypeName => typeName;

    public string Method => method;

    public string Assembly => assembly;

    /// <summary>Whether the hook only looks at the arguments, after which the target runs as usual.</summary>
    public bool Observes { get; init; }

    public void Switch(MethodInfo hook, bool isOn) => Bind(assembly, hook.Name, isOn ? hook.MethodHandle.GetFunctionPointer() : 0);

    /// <summary>Sets the function that a patched assembly calls for a hook. Zero turns the hook off.</summary>
    public static void Bind(string assembly, string name, nint function) =>
        (System.Reflection.Assembly.Load(assembly).GetType(Table, throwOnError: true)!.GetField(name)
            ?? throw new InvalidOperationException($"The target of the hook {name} is gone from {assembly}.")).SetValue(null, function);
}
