package io.tenure.spring.cache;

import java.util.List;
import java.util.Optional;
import java.util.stream.Stream;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.cache.interceptor.CacheOperationSource;
import org.springframework.transaction.ReactiveTransactionManager;
import org.springframework.transaction.interceptor.TransactionAttributeSource;
import org.springframework.transaction.reactive.TransactionalOperator;

/**
 * Refuses the start if a cached method can run in a reactive transaction. The caches cannot see such a transaction, and would keep old or
 * uncommitted values. A reactive manager alone is no reason, because Boot creates one for each application with R2DBC.
 */
final class ReactiveTransactions {
    private ReactiveTransactions() {}

    static void refuse(ConfigurableListableBeanFactory beans) {
        List<String> managers = List.of(beans.getBeanNamesForType(ReactiveTransactionManager.class, true, false));
        if (managers.isEmpty()) {
            return;
        }
        List<BeanMethod> reactive = BeanMethod.all(beans).filter(BeanMethod::isReactive).toList();
        Optional<BeanMethod> cached = beans.getBeanProvider(CacheOperationSource.class).stream()
                .flatMap(source -> BeanMethod.all(beans).filter(method -> method.ownCacheOperations(source).findAny().isPresent()))
                .findFirst();
        Optional<String> user = Stream.concat(annotatedUsers(beans, reactive), injectedUsers(beans, managers)).findFirst();
        if (cached.isPresent() && user.isPresent()) {
            throw new IllegalStateException(cached.get() + " has a cache annotation, and " + user.get() + " uses reactive "
                    + "transactions. Tenure's caches cannot see them, and would keep old or uncommitted values. Remove the annotation, or "
                    + "name another cacheManager in it");
        }
    }

    private static Stream<String> annotatedUsers(ConfigurableListableBeanFactory beans, List<BeanMethod> reactive) {
        return beans.getBeanProvider(TransactionAttributeSource.class).stream().flatMap(source -> reactive.stream()
                .filter(method -> source.getTransactionAttribute(method.method(), method.type()) != null)).map(BeanMethod::toString);
    }

    private static Stream<String> injectedUsers(ConfigurableListableBeanFactory beans, List<String> managers) {
        List<String> operators = List.of(beans.getBeanNamesForType(TransactionalOperator.class, true, false));
        return Stream.concat(managers.stream(), operators.stream()).flatMap(name -> Stream.of(beans.getDependentBeans(name)))
                .filter(name -> !operators.contains(name)).map(name -> "the bean " + name);
    }
}
