using System.Collections;
using System.Globalization;
using System.Reflection;
using ShardForge.Storage;

namespace ShardForge.Tests.Compatibility;

/// <summary>
/// What every public record of options holds that nobody set: part of the promise, since a program that leaves a setting out relies on it.
/// </summary>
internal static class DefaultValues
{
    public static void Write(TextWriter output)
    {
        foreach (string line in Lines())
            output.Write($"{line}\n");
    }

    /// <summary><c>type.property = value</c>, in order.</summary>
    public static IReadOnlyList<string> Lines()
    {
        List<string> lines = [];
        Assembly core = typeof(ShardForgeConfig).Assembly;
        foreach (Type type in core.GetExportedTypes().Concat(core.GetForwardedTypes()))
        {
            if (!IsOptions(type))
                continue;
            object made = Activator.CreateInstance(type)!;
            lines.AddRange(
                type.GetProperties(BindingFlags.Public | BindingFlags.Instance).Select(property => $"{type.FullName}.{property.Name} = "
                + $"{Show(property.GetValue(made), property.PropertyType)}"));
        }

        lines.Sort(StringComparer.Ordinal);
        return lines;
    }

    /// <summary>A record that can be made with nothing but defaults.</summary>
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
