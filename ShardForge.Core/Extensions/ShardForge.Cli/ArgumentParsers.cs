using System.CommandLine.Parsing;
using System.Globalization;
using System.Numerics;

namespace ShardForge.Cli;

/// <summary>Parsers that validate options and arguments before a node is contacted, so that a typo is reported as a usage error.</summary>
internal static class ArgumentParsers
{
    /// <summary>
    /// Creates a parser for an option or argument. A usage exception from <paramref name="parse"/> becomes a command-line error.
    /// </summary>
    public static Func<ArgumentResult, T?> As<T>(Func<string, T> parse) => result =>
    {
        try
        {
            return result.Tokens.Count == 0 ? default : parse(result.Tokens[0].Value);
        }
        catch (UsageException error)
        {
            result.AddError(error.Message);
            return default;
        }
    };

    /// <summary>Creates a parser for a number that satisfies <paramref name="isValid"/>. Any other input fails with the message.</summary>
    public static Func<ArgumentResult, T?> AsNumber<T>(Func<T, bool> isValid, string message)
        where T : struct, INumber<T> =>
        As<T?>(text => T.TryParse(text, CultureInfo.InvariantCulture, out T number) && isValid(number)
            ? number
            : throw new UsageException(message));

    /// <summary>
    /// Creates a parser for a number of <paramref name="unit"/>, or a duration such as <c>90s</c>, which it converts to that.
    /// </summary>
    public static Func<ArgumentResult, double?> AsTime(TimeSpan unit, Func<double, bool> isValid, string message) => As<double?>(text =>
    {
        if (SettingText.WarnAboutTime(text) is not null)
            throw new UsageException($"'{text}' can be hours and minutes, or minutes and seconds. Write a unit, as in 90s, 10m or 2h.");
        double? count = double.TryParse(text, CultureInfo.InvariantCulture, out double number) ? number : SettingText.FindTime(text) / unit;
        return count is { } found && isValid(found) ? found : throw new UsageException($"{message} It can have a unit: 90s, 10m, 2h, 7d.");
    });
}
