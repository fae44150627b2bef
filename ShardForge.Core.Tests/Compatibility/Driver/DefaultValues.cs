using System.Collections;
using System.Globalization;
using System.Reflection;
using ShardForge.Storage;

namespace ShardForge.Tests.Compatibility;

/// <summary>
/// Lists the default values of all public option records. Defaults are part of the compatibility promise, because a program that omits a
/// setting relies on them.
/// </summary>
internal static class DefaultValues
{
    public static void Write(TextWriter output)
    {
        foreach (string line in Lines())
            output.Write($"{line}\n");
    }

    /// <summary>Returns sorted lines of the form <c>type.property = value</c>.</summary>
    public static IReadOnlyList<string> Lines()
    {
        List<string> lines = [];
        Assembly core = typeof(ShardForgeConfig).Assembly;
        IEnumerable<Assembly> assemblies = core.GetReferencedAssemblies()
            .Where(static name => name.Name!.StartsWith("ShardForge.", StringComparison.Ordinal)).Select(Assembly.Load).Append(core);
        foreach (Type type in assemblies.SelectMany(static assembly => assembly.GetExportedTypes()))
        {
            if (type.ContainsGenericParameters || !IsOptions(type))
                continue;
            object made = Activator.CreateInstance(type)!;
            lines.AddRange(
                type.GetProperties(BindingFlags.Public | BindingFlags.Instance).Select(property => $"{type.FullName}.{property.Name} = "
                + $"{Show(property.GetValue(made), property.PropertyType)}"));
        }

        lines.Sort(StringComparer.Ordinal);
        return lines;
    }

    /// <summary>Returns whether the type is a record with a parameterless constructor.</summary>
    private static bool IsOptions(Type type) =>
        type.GetMethod("<Clone>$") is not null && !type.IsAbstract && type.GetConstructor([]) is not null;

    private static string Show(object? value, Type declared) => value switch
    {
        null => "null",
        string text => $"\"{text}\"",
        IStorageEngineFactory engine => engine.Name,
        IEnumerable many => $"[{string.Join(", ", many.Cast<object?>().Select(static one => Show(one, typeof(object))))}]",
        IFormattable number => number.ToString(null, CultureInfo.InvariantCulture),
        bool or PartitionRule => value.ToString()!,
        _ when IsOptions(value.GetType()) => $"defaults of {value.GetType().Name}",
        _ => $"a {declared.Name}",
    };
}
