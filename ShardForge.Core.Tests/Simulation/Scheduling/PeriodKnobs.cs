using System.Globalization;
using System.Reflection;

namespace ShardForge.Tests.Simulation;

/// <summary>Draws the periods of <c>Periods.txt</c> for a seed. The patcher has made their fields writable.</summary>
internal static class PeriodKnobs
{
    private static readonly Dictionary<string, int[]> s_values = Scope.ReadLines("Periods.txt").Select(static line => line.Split(" = "))
        .ToDictionary(static line => line[0],
            static line => Array.ConvertAll(line[1].Split(", "), static value => int.Parse(value, CultureInfo.InvariantCulture)));

    private static readonly Dictionary<string, (FieldInfo Field, object Usual)> s_fields = [];

    public static IEnumerable<string> Names => s_values.Keys;

    public static int Draw(string name, Dice dice) => dice.Pick(s_values[name]);

    /// <summary>Gives a period a length in milliseconds, or its usual one for null.</summary>
    /// <exception cref="InvalidOperationException">The library has no such field.</exception>
    public static void Set(string name, int? milliseconds)
    {
        if (!s_fields.TryGetValue(name, out (FieldInfo Field, object Usual) period))
        {
            FieldInfo field = Probes.Assemblies.SelectMany(static each => Assembly.Load(each).GetTypes())
                .Where(type => name.StartsWith(type.Name + ".", StringComparison.Ordinal))
                .Select(type => type.GetField(name[(type.Name.Length + 1)..], BindingFlags.NonPublic | BindingFlags.Static))
                .FirstOrDefault(static each => each is not null) ?? throw new InvalidOperationException($"The period {name} is gone.");
            s_fields[name] = period = (field, field.GetValue(null)!);
        }

        period.Field.SetValue(null, milliseconds is { } length ? TimeSpan.FromMilliseconds(length) : period.Usual);
    }
}
