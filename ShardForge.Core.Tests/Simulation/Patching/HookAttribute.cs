using System.Reflection;

namespace ShardForge.Tests.Simulation;

internal enum HookKind
{
    /// <summary>The hook runs in place of its target.</summary>
    Replaces,

    /// <summary>The hook only looks at the arguments, after which the target runs as usual.</summary>
    Observes,

    /// <summary>The hook runs in place of its target, and can call that through <see cref="HookAttribute.Original"/>.</summary>
    Wraps,
}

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

    private static bool s_isOriginalNext;

    public HookAttribute(Type type, string method)
        : this(type.FullName!, method, type.Assembly.GetName().Name!) => Type = type;

    public static IReadOnlyList<(MethodInfo Method, HookAttribute Hook)> All { get; } =
    [
        .. from type in typeof(HookAttribute).Assembly.GetTypes()
           from method in type.GetMethods(BindingFlags.Public | BindingFlags.NonPublic | BindingFlags.Static)
           let hook = method.GetCustomAttribute<HookAttribute>()
           where hook is not null
           select (method, hook),
    ];

    public Type? Type { get; }

    public string TypeName => typeName;

    public string Method => method;

    public string Assembly => assembly;

    public HookKind Kind { get; init; }

    /// <summary>Returns its argument, and lets the next call of a wrapped method pass its hook: <c>Original(x).Method(y)</c>.</summary>
    public static T Original<T>(T target)
    {
        s_isOriginalNext = true;
        return target;
    }

    /// <summary>Tells a wrapped method, at its start, whether to call its hook.</summary>
    public static bool TakeTurn() => !Interlocked.Exchange(ref s_isOriginalNext, value: false);

    public unsafe void Switch(MethodInfo hook, bool isOn)
    {
        Bind(assembly, nameof(TakeTurn), (nint)(delegate*<bool>)&TakeTurn);
        Bind(assembly, hook.Name, isOn ? hook.MethodHandle.GetFunctionPointer() : 0);
    }

    /// <summary>Sets the function that a patched assembly calls for a hook. Zero turns the hook off.</summary>
    public static void Bind(string assembly, string name, nint function) =>
        (System.Reflection.Assembly.Load(assembly).GetType(Table, throwOnError: true)!.GetField(name)
            ?? throw new InvalidOperationException($"The target of the hook {name} is gone from {assembly}.")).SetValue(null, function);
}
