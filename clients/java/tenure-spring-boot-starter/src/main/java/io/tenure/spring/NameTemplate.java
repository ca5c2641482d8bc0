package io.tenure.spring;

import static java.util.Objects.requireNonNull;

import io.tenure.InvalidArgumentException;
import io.tenure.TenureException;
import io.tenure.internal.runtime.Arguments;
import io.tenure.spring.internal.LockKeys;
import java.lang.reflect.Method;
import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.regex.Pattern;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.context.expression.BeanFactoryResolver;
import org.springframework.context.expression.MethodBasedEvaluationContext;
import org.springframework.core.DefaultParameterNameDiscoverer;
import org.springframework.core.ParameterNameDiscoverer;
import org.springframework.expression.EvaluationException;
import org.springframework.expression.Expression;
import org.springframework.expression.ParserContext;
import org.springframework.expression.common.CompositeStringExpression;
import org.springframework.expression.spel.SpelNode;
import org.springframework.expression.spel.ast.VariableReference;
import org.springframework.expression.spel.standard.SpelExpression;
import org.springframework.expression.spel.standard.SpelExpressionParser;

/** A lock name with expressions. It is parsed once, so the values of arguments are never evaluated. */
final class NameTemplate {
    private static final ParameterNameDiscoverer PARAMETERS = new DefaultParameterNameDiscoverer();
    private static final Pattern BARE_VARIABLE = Pattern.compile("#\\p{javaJavaIdentifierStart}");

    private final Method method;
    private final List<Expression> parts;

    NameTemplate(String template, Method method) {
        Arguments.require(!template.isEmpty(), "it needs a name");
        this.method = method;
        Expression parsed = new SpelExpressionParser().parseExpression(template, ParserContext.TEMPLATE_EXPRESSION);
        parts = parsed instanceof CompositeStringExpression composite ? List.of(composite.getExpressions()) : List.of(parsed);
        for (Expression part : parts) {
            if (part instanceof SpelExpression expression) {
                checkVariables(expression.getAST(), variablesOf(method));
            } else {
                boolean isPlain = !BARE_VARIABLE.matcher(part.getExpressionString()).find();
                Arguments.require(isPlain, "put expressions into #{...}, as in \"locks/orders/#{#id}\"");
            }
        }
    }

    private static Set<String> variablesOf(Method method) {
        Set<String> variables = new HashSet<>(List.of("#this", "#root"));
        String[] names = PARAMETERS.getParameterNames(method);
        for (int i = 0; i < method.getParameterCount(); i++) {
            Collections.addAll(variables, "#p" + i, "#a" + i);
            if (names != null) {
                variables.add("#" + names[i]);
            }
        }
        return variables;
    }

    /** Spring would evaluate a misspelled variable to null. */
    private static void checkVariables(SpelNode node, Set<String> known) {
        if (node instanceof VariableReference && !known.contains(node.toStringAST())) {
            throw new InvalidArgumentException("it has no parameter " + node.toStringAST() + "; compile with -parameters, or use #p0");
        }
        for (int i = 0; i < node.getChildCount(); i++) {
            checkVariables(node.getChild(i), known);
        }
    }

    String evaluate(MethodInvocation call, BeanFactory beans) {
        var context = new MethodBasedEvaluationContext(requireNonNull(call.getThis()), method, call.getArguments(), PARAMETERS);
        context.setBeanResolver(new BeanFactoryResolver(beans));
        StringBuilder name = new StringBuilder();
        for (Expression part : parts) {
            String what = "expression " + part.getExpressionString() + " in the lock name of " + method.getName();
            try {
                name.append(LockKeys.text(what, part.getValue(context)));
            } catch (EvaluationException e) {
                throw new TenureException("cannot evaluate the " + what + ": " + e.getMessage(), e);
            }
        }
        return name.toString();
    }
}
